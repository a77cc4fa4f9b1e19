/** Collects the licenses of the packages that the build inlines. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import type { Plugin } from "rolldown"

export const fileName = "THIRD-PARTY-LICENSES.md"

const folders = new Set<string>()

/** Records the packages that contribute code to a bundle. */
export const plugin: Plugin = {
  name: "licenses",
  renderChunk: (_, { modules }) => {
    for (const [id, { renderedLength }] of Object.entries(modules)) {
      const folder = /^.*\/node_modules\/(?:@[^/]+\/)?[^/]+/.exec(id)?.[0]
      if (folder !== undefined && renderedLength > 0) folders.add(folder)
    }
  }
}

const describe = (folder: string): string => {
  const read = (file: string): string => Fs.readFileSync(Path.join(folder, file), "utf8")
  const { name, version } = JSON.parse(read("package.json")) as { name: string; version: string }
  const file = Fs.readdirSync(folder).find((file) => /^licen[cs]e/i.test(file))
  if (file === undefined) throw new Error(`${name} is inlined, but has no license file`)
  return `## ${name} ${version}\n\n${read(file).trim()}\n`
}

export const text = (): string =>
  ["# Third-party licenses\n\nShoal includes code from these packages.\n", ...[...folders].map(describe).toSorted()]
    .join("\n")
