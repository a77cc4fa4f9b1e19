/** Remembers what bubblewrap supports in the environment, which survives a restart in place. Visitors wait during that
 * restart, so the next release does not run the test sandboxes again. */
import process from "node:process"

const variable = "SHOAL_SANDBOX_SUPPORT"

export interface Support {
  readonly isLegacy: boolean
  readonly hasOverlay: boolean
}

export const save = ({ hasOverlay, isLegacy }: Support): void => {
  process.env[variable] = `${process.pid} ${isLegacy} ${hasOverlay}`
}

const load = (): Support | undefined => {
  const [pid, isLegacy, hasOverlay] = process.env[variable]?.split(" ") ?? []
  return pid === String(process.pid) ? { isLegacy: isLegacy === "true", hasOverlay: hasOverlay === "true" } : undefined
}

/** Undefined unless this process ran sandboxes before this module was loaded. */
export const inherited: Support | undefined = load()
