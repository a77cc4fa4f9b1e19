import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { PassThrough } from "node:stream"
import * as Projects from "../../../src/cli/commands/Projects.ts"
import { Session } from "../../../src/cli/Session.ts"
import { answering } from "../fixtures/Answering.ts"
import * as Sessions from "../fixtures/Sessions.ts"

const listed = [{}, { preview: "staging", isEnvironment: true }, { preview: "pr-1" }]
  .map((fields) => ({ project: "shop", functions: ["cart"], revisions: [], ...fields }))
const removed = { project: "shop", removed: true, functions: [], namespaces: [], volumes: [], cancelledJobs: 0 }

let removals = 0
const node = answering(({ method, url }) => {
  if (method !== "DELETE") return { body: url === "/system/projects" ? listed : [] }
  removals++
  return { body: { ...removed, warnings: [] } }
})

interface Case {
  readonly preview?: string
  readonly answer?: string
  readonly flags?: object
  readonly env?: Record<string, string>
  readonly interactive?: boolean
}

const remove = ({ answer, env = {}, flags, interactive = true, preview }: Case) => {
  const { printed, session } = Sessions.make()
  const stdin = Object.assign(new PassThrough(), { isTTY: true })
  if (answer !== undefined) stdin.end(answer)
  const before = removals
  const run = Projects.remove(
    { server: node.url, json: false, cancelJobs: false, yes: false, ...flags },
    { name: "shop", ...preview && { preview } }
  ).pipe(
    Effect.provideService(Session, {
      ...session,
      env,
      input: () => stdin,
      terminal: { ...session.terminal, interactive }
    }),
    Effect.result,
    Effect.map(() => ({ asked: printed.stderr.includes("[y/N]"), removed: removals > before }))
  )
  return { run, printed, stdin }
}

it.live.each<[string, Case, boolean, boolean]>([
  ["a project, after a yes", { answer: "y\n" }, true, true],
  ["a project, after Enter", { answer: "\n" }, true, false],
  ["a project, after Ctrl-D", { answer: "" }, true, false],
  ["an environment, after a no", { preview: "staging", answer: "n\n" }, true, false],
  ["a pull request's preview", { preview: "pr-1" }, false, true],
  ["a project, with --yes", { flags: { yes: true } }, false, true],
  ["a project, with --json", { flags: { json: true }, answer: "n\n" }, true, false],
  ["a project, in CI", { env: { CI: "true" }, answer: "n\n" }, true, false],
  ["a project, without a terminal", { interactive: false }, false, true]
])(
  "removing %s",
  ([, given, asked, removed]) => Effect.map(remove(given).run, (result) => expect(result).toEqual({ asked, removed }))
)

it.effect("gives up in a terminal that nobody watches, and removes nothing", () =>
  Effect.gen(function*() {
    const { printed, run } = remove({})
    const fiber = yield* Effect.forkChild(run)
    while (!printed.stderr.includes("[y/N]")) yield* TestClock.withLive(Effect.sleep(5))
    yield* TestClock.adjust("60 seconds")
    expect(yield* Fiber.join(fiber)).toEqual({ asked: true, removed: false })
  }))

it.effect("does not take an unfinished answer for a yes", () =>
  Effect.gen(function*() {
    const { printed, run, stdin } = remove({})
    stdin.write("y")
    const fiber = yield* Effect.forkChild(run)
    while (!printed.stderr.includes("[y/N]") || stdin.readableLength > 0) yield* TestClock.withLive(Effect.sleep(5))
    yield* TestClock.adjust("1 hour")
    stdin.end("\n")
    expect(yield* Fiber.join(fiber)).toEqual({ asked: true, removed: false })
  }))
