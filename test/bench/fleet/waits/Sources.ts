/** The projects and releases that the waits are measured with. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { write } from "../../../bundler/Project.ts"
import * as Corpus from "../../../system/packages/Corpus.ts"
import * as PreviousRelease from "../../../tools/PreviousRelease.ts"
import * as Builds from "../../Builds.ts"
import * as Fleet from "../Fleet.ts"

export interface Release {
  readonly name: string
  readonly entry: string
}

export const packages = ["hono", "zod"]

export const releases = (): ReadonlyArray<Release> => [
  { name: "this release", entry: Fleet.cli },
  { name: PreviousRelease.version, entry: Builds.recorded() }
]

/** `text` is an expression. */
export const hono = (text: string): string => `import { Hono } from "hono"
import { z } from "zod"
const Query = z.object({ name: z.string().optional() })
export default new Hono().get("*", (c) => c.text(Query.parse(c.req.query()).name ?? ${text}))
`

export const effect = (text: string): string => `import { Effect, Schema } from "effect"
import { HttpApi, HttpApiBuilder, HttpApiEndpoint, HttpApiGroup } from "effect/http-api"
import { Functions } from "shoal"
const Api = HttpApi.make("api").add(HttpApiGroup.make("all").add(HttpApiEndpoint.get("hello", "/", { success: Schema.String })))
const routes = HttpApiBuilder.group(Api, "all", (handlers) => handlers.handle("hello", () => Effect.succeed(${text})))
export default Functions.run(Functions.layerApi(Api, routes))
`

export const shared = (text: string): Record<string, string> => ({ "shared.js": `export const shared = "${text}"\n` })

export const namesOf = (count: number): ReadonlyArray<string> => Array.from({ length: count }, (_, at) => `f${at}`)

/** Creates a directory that has Hono and zod installed. */
export const makeDirectory = (): string => {
  const folder = Fs.mkdtempSync(Path.join(Fleet.scratch, "project-"))
  write(folder, { "package.json": `{ "type": "module" }` })
  Corpus.addTo(folder, packages, Corpus.subset(packages))
  return folder
}

/** Installs Shoal and Effect. They are copied, because the bundler treats a linked package as the user's own code. */
export const addShoal = (folder: string): void => {
  const installed = Path.resolve(Fleet.cli, "../../..")
  const own = Path.join(folder, "node_modules/shoal")
  Fs.cpSync(installed, own, { recursive: true })
  Fs.renameSync(Path.join(own, "node_modules/effect"), Path.join(folder, "node_modules/effect"))
}

/** Creates a project of Hono functions. Each responds with its name and the text of a shared module. */
export const makeProject = (names: ReadonlyArray<string>): string => {
  const folder = makeDirectory()
  const sourceOf = (name: string): string => `import { shared } from "../../shared.js"\n${hono(`"${name} " + shared`)}`
  write(folder, {
    "shoal.json": JSON.stringify({ name: "shop", functions: ["fns/*"] }),
    ...shared("first"),
    ...Object.fromEntries(names.map((name) => [`fns/${name}/index.js`, sourceOf(name)]))
  })
  return folder
}
