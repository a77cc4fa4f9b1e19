/** Bundles the scenarios' handlers, and checks the responses of those in `test/fixtures/spread`. */
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Bundler from "../../../src/bundler/Bundler.ts"
import * as Corpus from "../../system/packages/Corpus.ts"
import * as Fleet from "./Fleet.ts"

/** Bundles a handler with Effect and the packages that it imports from `test/system/packages`. */
export const bundle = async (file: string): Promise<string> => {
  const project = Path.join(Fleet.scratch, "project")
  const imported = Fs.readFileSync(file, "utf8").matchAll(/ from "(?!effect|shoal|node:)((?:@[^/]+\/)?[^"/]+)/g)
  const packages = [...imported].map(([, name = ""]) => name)
  const entry = packages.length > 0 ? Path.join(project, Path.basename(file)) : file
  if (packages.length > 0) {
    Fs.cpSync(file, entry)
    Corpus.addTo(project, packages)
  }
  const { code } = await Effect.runPromise(Bundler.bundle(entry, { runtime: "worker" }))
  console.log(`the bundle has ${(code.length / 1024).toFixed(0)} KiB`)
  return Buffer.from(code).toString()
}

/** Returns the code of the functions `f0`, `f1` and so on. Each responds with its own name. */
export const generate = async (handler: string, count: number): Promise<ReadonlyMap<string, string>> => {
  const code = await bundle(Path.resolve(import.meta.dirname, `../../fixtures/spread/${handler}.js`))
  return new Map(Array.from({ length: count }, (_, index) => [`f${index}`, code.replace(`"NAME"`, `"f${index}"`)]))
}

export interface Result extends Fleet.Reply {
  readonly isRight: boolean
}

export const call = async (node: number, name: string): Promise<Result> => {
  const reply = await Fleet.request(node, `/function/${name}?q=1`, undefined, { "user-agent": "fleet" })
  return { ...reply, isRight: reply.status === 200 && reply.body === JSON.stringify({ name, q: "1", agent: "fleet" }) }
}
