/** Builds the code of Shoal's own that a deploy adds to a function. */
import { fileURLToPath } from "node:url"

const built = new Map<string, Promise<string>>()

const build = async (main: URL): Promise<string> => {
  const { build } = await import("rolldown")
  const experimental = { attachDebugInfo: "none" } as const
  const input = fileURLToPath(main)
  const { output } = await build({ input, platform: "node", write: false, experimental, output: { comments: false } })
  return output[0].code
}

/** Returns an entry point as one module. In a checkout, it is several TypeScript modules. */
export const of = (main: URL): Promise<string> => {
  const code = built.get(main.href) ?? build(main)
  built.set(main.href, code)
  return code
}
