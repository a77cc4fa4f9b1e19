import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as fs from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { afterAll } from "vitest"
import * as Deploy from "../../../src/cli/commands/Deploy.ts"
import * as Failure from "../../../src/cli/Failure.ts"
import { Session } from "../../../src/cli/Session.ts"
import { answering } from "../fixtures/Answering.ts"
import * as Sessions from "../fixtures/Sessions.ts"

const folder = fs.mkdtempSync(join(tmpdir(), "shoal-cli-deploy-"))
const write = (name: string, text: string): string => {
  fs.writeFileSync(join(folder, name), text)
  return join(folder, name)
}

const answers: Record<string, readonly [number, Readonly<Record<string, unknown>>]> = {
  quick: [200, {
    name: "quick",
    version: "abcdef0123456789",
    nodes: ["n1"],
    started: { node: "n2", tookMs: 43 }
  }],
  broken: [422, {
    component: "executor",
    reason: "start-failed",
    callId: "c-1",
    retryable: false,
    message: "broken does not start: no settings (broken.ts:2:8)",
    name: "broken",
    version: "1234567890abcdef",
    node: "n2",
    cause: "import-failed",
    tookMs: 12,
    serving: "abcdef0123456789",
    error: "no settings",
    source: { file: "broken.ts", line: 2, column: 8 },
    remedy: null,
    stack: "Error: no settings",
    lines: ["loading\u001b[2J"]
  }],
  crowded: [503, {
    component: "executor",
    reason: "no-capacity",
    callId: "c-2",
    retryable: true,
    message: "n2 cannot find out whether crowded starts: 64 instances run already"
  }]
}
const notFound = { component: "catalog", reason: "not-found", callId: "c-0", retryable: false, message: "no function" }

/** A fake node whose response depends on the function name. */
const node = answering(({ body, method, url }) => {
  if (url.endsWith("/proxied")) return { status: 404, body: {} }
  if (method === "GET") return { status: 404, body: notFound }
  const { service } = JSON.parse(body.toString())
  const [status, answer] = answers[service] ?? [200, { name: service, version: "abcdef0123456789", nodes: ["n1"] }]
  return { status, body: answer }
})
afterAll(() => fs.rmSync(folder, { recursive: true, force: true }))

const run = Effect.fnUntraced(function*(paths: ReadonlyArray<string>, more: Partial<Deploy.DeployFlags> = {}) {
  const { printed, session } = Sessions.make()
  const flags: Deploy.DeployFlags = {
    key: undefined,
    keyFile: undefined,
    paths,
    name: undefined,
    env: [],
    timeout: undefined,
    memory: undefined,
    concurrency: undefined,
    instances: undefined,
    external: [],
    server: node.url,
    json: false,
    ...more
  }
  const exit = yield* Effect.exit(Effect.provideService(Deploy.deploy(flags), Session, session))
  const failure = Exit.isFailure(exit) ? exit.cause.reasons[0] : undefined
  const error = failure?._tag === "Fail" ? failure.error : undefined
  return { ...printed, error, line: error === undefined ? "" : Failure.render(error) }
})

describe("shoal deploy", () => {
  it.effect("reports where the version started and how long it took", () =>
    Effect.gen(function*() {
      const { error, stdout } = yield* run([write("quick.ts", "export default () => new Response()")])
      assert.isUndefined(error)
      assert.strictEqual(
        stdout,
        `deployed quick (abcdef012345, 35 bytes), started on n2 in 43 ms\n${node.url}/function/quick\n`
      )
    }))

  it.effect("omits the startup details if the node reports none", () =>
    Effect.gen(function*() {
      const { stdout } = yield* run([write("plain.ts", "")])
      assert.strictEqual(stdout, `deployed plain (abcdef012345, 0 bytes)\n${node.url}/function/plain\n`)
    }))

  it.effect("shows the error, source line and output of a version that fails to start", () =>
    Effect.gen(function*() {
      const path = write("broken.ts", "import fs from \"node:fs\"\r\n\tconst settings = read()\r\n")
      const { error, line, stdout } = yield* run([path])
      assert.strictEqual(error?._tag, "CommandError")
      assert.strictEqual(stdout, "")
      assert.deepStrictEqual(line.split("\n"), [
        "shoal: broken failed to start on n2: no settings",
        "       at broken.ts:2:8",
        "         2 | const settings = read()",
        "                   ^",
        "       Output:",
        "         loading",
        "       Version abcdef012345 is still serving."
      ])
    }))

  it.effect("prints the node's response with --json, including errors", () =>
    Effect.gen(function*() {
      const done = yield* run([write("quick.ts", "")], { json: true })
      assert.deepStrictEqual(JSON.parse(done.stdout), answers["quick"]?.[1])
      const refused = yield* run([write("broken.ts", "")], { json: true })
      assert.strictEqual(refused.stdout, "")
      assert.isDefined(refused.error)
      if (refused.error !== undefined) assert.deepInclude(Failure.toJson(refused.error), answers["broken"]?.[1] ?? {})
    }))

  it.effect("does not blame the code if the server is not a node", () =>
    Effect.gen(function*() {
      const { error, line } = yield* run([write("proxied.ts", "")])
      assert.match(line, /does not appear to be a Shoal node.*\n.*--server URL/)
      assert.strictEqual(error && Failure.toJson(error)["reason"], "failed")
    }))

  it.effect("validates the function name before contacting a node", () =>
    Effect.gen(function*() {
      const { line } = yield* run([write("quick.ts", "")], { name: "<script>", server: "http://127.0.0.1:1" })
      assert.strictEqual(
        line,
        `shoal: --name: "<script>" is not a valid name; use 1 to 63 lowercase letters, digits and hyphens, with no hyphen at either end`
      )
    }))

  it.effect("does not blame the function when the node is at capacity", () =>
    Effect.gen(function*() {
      const { line } = yield* run([write("crowded.ts", "")])
      assert.match(
        line,
        /^shoal: n2 cannot find out whether crowded starts: 64 instances run already \(executor: no-capacity/
      )
      assert.match(line, /Try again/)
    }))

  it.effect("deploys the remaining functions when one fails to start", () =>
    Effect.gen(function*() {
      const paths = [write("broken.ts", ""), write("plain.ts", ""), write("quick.ts", "")]
      const { line, stderr, stdout } = yield* run(paths)
      assert.match(stdout, /^deployed plain .*\n.*\ndeployed quick .*\n.*\n$/)
      assert.match(stderr, /^shoal: broken failed to start/)
      assert.strictEqual(line, "shoal: 1 of 3 functions was not deployed")
      const { error, ...json } = yield* run(paths, { json: true })
      assert.deepInclude(error, { printed: true })
      const list: ReadonlyArray<{ readonly name: string; readonly reason?: string }> = JSON.parse(json.stdout)
      assert.deepStrictEqual(list.map(({ name, reason }) => [name, reason]), [
        ["broken", "start-failed"],
        ["plain", undefined],
        ["quick", undefined]
      ])
    }))

  it.effect("reports every compile error and deploys nothing", () =>
    Effect.gen(function*() {
      const wrong = ["one.ts", "two.ts"].map((name) => write(name, "SYNTAX ERROR"))
      const { line, stdout } = yield* run([write("plain.ts", ""), ...wrong])
      assert.strictEqual(stdout, "")
      assert.match(line, /one\.ts:1:1 unexpected token\n.*two\.ts:1:1 unexpected token/)
    }))

  it.effect("rejects duplicate names, and --name with multiple paths", () =>
    Effect.gen(function*() {
      const both = yield* run([write("plain.ts", ""), write("quick.ts", "")], { name: "one" })
      assert.match(both.line, /--name/)
      assert.strictEqual(both.error?._tag, "UsageError")
      fs.mkdirSync(join(folder, "again"), { recursive: true })
      const again = yield* run([write("plain.ts", ""), write("again/plain.ts", "")])
      assert.match(again.line, /would both be deployed as "plain"/)
    }))
})
