/** Deploys from a program that embeds a node. */
import { assert, it } from "@effect/vitest"
import { Effect, Layer, Logger, Schedule, Schema } from "effect"
import { Rpc, RpcGroup } from "effect/rpc"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import { Catalog, Functions, Node } from "../../../src/index.ts"
import { Deploy } from "../../../src/platform/deploy/index.ts"

const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-deploy-"))
const any = "127.0.0.1:0"
const node = Node.layer({ name: "n1", dataDir: Path.join(folder, "data"), bind: any, http: any, lingerMs: 0 })

const write = (name: string, text: string): string => {
  Fs.mkdirSync(Path.join(folder, "app"), { recursive: true })
  Fs.writeFileSync(Path.join(folder, "app", name), text)
  return Path.join(folder, "app", name)
}

const get = async (url: string): Promise<string> => (await fetch(url)).text()

const call = Effect.fnUntraced(function*(name: string) {
  const { port } = (yield* Node.Node).addresses.http
  return yield* Effect.promise(() => get(`http://127.0.0.1:${port}/function/${name}`))
})

const Echo = RpcGroup.make(Rpc.make("Echo", { success: Schema.String }))
const echo = `import { Effect, Schema } from ${
  JSON.stringify(Path.resolve(import.meta.dirname, "../../../node_modules/effect/dist/index.js"))
}
import { Rpc, RpcGroup } from ${
  JSON.stringify(Path.resolve(import.meta.dirname, "../../../node_modules/effect/dist/rpc/index.js"))
}
import { serve } from ${JSON.stringify(Path.resolve(import.meta.dirname, "../../../src/sdk/Functions.ts"))}
const Echo = RpcGroup.make(Rpc.make("Echo", { success: Schema.String }))
export default serve(Echo, Echo.toLayer({ Echo: () => Effect.succeed("echo") }))`

it.live("deploys only code that starts, from bytes or from a file", () =>
  Effect.gen(function*() {
    const { deploy } = yield* Catalog.Catalog
    const put = (code: string) => deploy({ name: "greet", bundle: new TextEncoder().encode(code) })
    yield* put(`export default () => new Response("v1")`)
    for (const code of [`export default () => {`, `import "effect"; export default () => {}`]) {
      const error = yield* Effect.flip(put(code))
      assert.deepStrictEqual([error._tag, yield* call("greet")], ["Invalid", "v1"])
      assert.include(error.message, "greet does not start")
    }

    const broken = yield* Effect.flip(Deploy.file(write("greet.ts", `export default (: string) => {`)))
    assert.deepStrictEqual([broken._tag, /greet\.ts:1:/.test(broken.message)], ["NotBundled", true])
    const throws = yield* Effect.flip(
      Deploy.file(write("greet.ts", `console.log("hi"); throw new Error("no database"); export default () => {}`))
    )
    assert.match(throws.message, /no database[^]*hi/)
    assert.strictEqual(yield* call("greet"), "v1")

    write("text.txt", "from a file")
    const reads = `import { readFileSync } from "node:fs"
      export default (): Response => new Response(readFileSync(new URL("./text.txt", import.meta.url)))`
    yield* Deploy.file(write("greet.ts", reads))
    assert.strictEqual(yield* call("greet"), "from a file")

    const shared = { options: { group: "main" } }
    const unshareable = yield* Effect.flip(Deploy.file(write("greet.ts", reads), shared))
    assert.match(unshareable.message, /cannot join the group main: it runs as a process because .*text\.txt/)
    const member = yield* Deploy.file(write("member.ts", `export default () => new Response("member")`), shared)
    assert.deepStrictEqual([member.options, yield* call("member")], [shared.options, "member"])

    const options = { runtime: "process", release: { command: "exit 3" } } as const
    const unreleased = yield* Effect.flip(
      Deploy.file(write("greet.ts", `export default () => new Response("v3")`), { options })
    )
    assert.include(unreleased.message, "the release command")
    assert.strictEqual(yield* call("greet"), "from a file")

    // With no other version to protect, a function may be deployed before what it needs is ready.
    const backend = Path.join(folder, "backend")
    const early = `import { readFileSync } from "node:fs"
      const text = readFileSync(${JSON.stringify(backend)}); export default () => new Response(text)`
    const first = yield* deploy({ name: "early", bundle: new TextEncoder().encode(early) })
    assert.deepStrictEqual(yield* deploy({ name: "early", bundle: new TextEncoder().encode(early) }), first)
    Fs.writeFileSync(backend, "up")
    yield* call("early").pipe(
      Effect.repeat({ until: (text) => text === "up", schedule: Schedule.spaced("100 millis") })
    )

    yield* Deploy.file(write("echo.ts", echo))
    assert.strictEqual(yield* (yield* Functions.client(Echo, "echo")).Echo(), "echo")
  }).pipe(Effect.scoped, Effect.provide(Layer.provideMerge(node, Logger.layer([])))))

it.live("runs the admin API's checks, and logs the problems that earlier releases accepted", () => {
  const logged: Array<string> = []
  const logger = Logger.map(Logger.formatLogFmt, (line) => void logged.push(line))
  return Effect.gen(function*() {
    const { deploy } = yield* Catalog.Catalog
    const bundle = new TextEncoder().encode(`export default () => new Response("v1")`)
    yield* deploy({ name: "secret", bundle, options: { secrets: { KEY: "LATER" } } })
    yield* deploy({ name: "cron", bundle, env: { TZ: "Mars/Base" }, options: { schedules: [{ cron: "61 * * * *" }] } })
    const warnings = logged.filter((line) => line.includes("a deploy has a warning")).join("\n")
    for (const text of ["the secret LATER is not set", "61", "unknown time zone"]) assert.include(warnings, text)
  }).pipe(Effect.scoped, Effect.provide(Layer.provideMerge(node, Logger.layer([logger]))))
})

it.live("leaves a renamed binding's keys behind only with startEmpty", () =>
  Effect.gen(function*() {
    const file = write("notes.ts", `export default async (_, { OLD }) => new Response(await OLD?.put("a", "1"))`)
    yield* Deploy.file(file, { options: { kv: { OLD: true } } })
    yield* call("notes")

    const renamed = { options: { kv: { NEW: true } } } as const
    assert.include((yield* Effect.flip(Deploy.file(file, renamed))).message, "would take the place of")
    const { options } = yield* Deploy.file(file, { ...renamed, startEmpty: true })
    assert.deepStrictEqual(options?.kv, { NEW: true })
  }).pipe(Effect.scoped, Effect.provide(Layer.provideMerge(node, Logger.layer([])))))
