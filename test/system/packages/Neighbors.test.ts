/** Runs popular packages in a group, beside a copy and two bystanders with other credentials, and compares each function's
 * responses, requests and log with those that it has alone. */
import { assert, it, onTestFinished } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as WorkerBundle from "../../../src/bundler/WorkerBundle.ts"
import * as Calls from "../../runtime/executor/Calls.ts"
import { makeFixture } from "../../runtime/executor/group/Members.ts"
import * as Corpus from "./Corpus.ts"
import * as Cases from "./neighbors/Cases.ts"
import * as Mocks from "./neighbors/Mocks.ts"

const open = makeFixture()
const project = Path.dirname(Corpus.install(Path.join(import.meta.dirname, "neighbors")))

const bundle = async (example: Cases.Case): Promise<string> => {
  const entry = Path.join(project, "handler.js")
  Fs.writeFileSync(entry, Cases.sourceOf(example))
  return Buffer.from((await WorkerBundle.make(entry, { keepsLocations: false })).code).toString()
}

const keysIn = (text: string): ReadonlyArray<string> => [...new Set(text.match(/key_of_[a-z]+_/g))]

const bystander = await bundle(Cases.bystander)

it.each(Object.entries(Cases.cases))("%s works as it does alone, and so do its neighbors", async (_, example) => {
  const code = await bundle(example)
  const mocks = await Mocks.start()
  const storage = Calls.folder()
  onTestFinished(storage.remove)
  const run = async (options: { readonly group?: string }) => {
    const { failures, log, notes, pool, start } = await open("without")
    const members = []
    for (const [name, source] of Object.entries({ early: bystander, user: code, copy: code, late: bystander })) {
      const env = { ...mocks.env, KEY: `key_of_${name}_`, STORAGE: Path.join(storage.path, name) }
      members.push({
        name,
        key: env.KEY,
        instance: await start(source, { name, env, options, limits: { memoryMb: 256 } })
      })
    }
    const outcomes = await Promise.all(members.map(async ({ instance, key, name }) => {
      const responses = []
      for (const path of ["/", "/", "/", "/end"]) {
        const { body, error } = await Calls.call(instance, path)
        assert.isUndefined(error, `${name} in ${options.group ?? "no group"}: ${error?.message}`)
        responses.push(body)
      }
      const end = await log.until((line) => line.name === name && line.text.includes("the end"))
      // Node.js prints a deprecation warning once for each process.
      const lines = log.seen.slice(0, log.seen.indexOf(end) + 1).filter((line) =>
        line.name === name && !/DeprecationWarning|--trace-deprecation/.test(line.text)
      ).map(({ level, text }) => `${level} ${text.replace(/\d+/g, "0")}`)
      assert.includeMembers([key], [...keysIn([...responses, ...lines].join())])
      return { name, responses, lines }
    }))
    const { separations } = pool
    await pool.close()
    const requests = mocks.received.splice(0).map(({ summary, text }) => {
      assert.lengthOf(keysIn(text), 1, summary)
      return `${keysIn(text).join()} ${summary}`
    })
    // Bluebird raises this limit, which is documented as shared.
    const unexpected = notes.filter((text) => !text.includes("has set Error.stackTraceLimit"))
    return { separations, observed: { outcomes, requests: requests.sort(), failures, unexpected } }
  }
  const alone = await run({})
  const { observed, separations } = await run({ group: "g" })
  assert.deepStrictEqual(observed, alone.observed)
  const { reason } = example
  assert.sameMembers(separations.map(({ name }) => name), reason ? ["user", "copy"] : [], separations[0]?.detail)
  if (reason !== undefined) { for (const { detail } of separations) assert.match(detail, reason) }
})
