/** Checks that `shoal init` changes neither the runtime nor the public files of a project without saying so. */
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { expect } from "vitest"
import * as Bundler from "../../../src/bundler/Bundler.ts"
import * as Init from "../../../src/cli/commands/Init.ts"
import * as DeployBundle from "../../../src/cli/deploy/DeployBundle.ts"
import * as Previous from "../../../src/cli/init/Previous.ts"
import { Session } from "../../../src/cli/Session.ts"
import * as Sessions from "../fixtures/Sessions.ts"

export type Flags = Partial<Parameters<typeof Init.init>[0]>

const deploy = (directory: string) =>
  Effect.provideService(Effect.orElseSucceed(DeployBundle.make(directory), () => undefined), Session, {
    ...Sessions.make().session,
    loadBundler: Effect.succeed(Bundler)
  })

const publicFilesOf = ({ plan }: DeployBundle.Bundle): ReadonlyArray<string> =>
  plan?.public?.files.map((file) => Path.join(plan.public?.directory ?? "", file)) ?? []

/** Runs `shoal init` between two deploys, and returns what it printed. */
export const init = Effect.fnUntraced(function*(directory: string, flags: Flags = {}) {
  const isComparable = !Fs.existsSync(Path.join(directory, "function.json")) && flags.template === undefined
  const before = isComparable ? yield* deploy(directory) : undefined
  const { printed, session } = Sessions.make()
  const real = { ...session, loadBundler: Effect.succeed(Bundler) }
  yield* Effect.provideService(Init.init({ directory, json: false, ...flags }), Session, real)
  if (before === undefined) return printed

  if ("workerd" in Previous.read(directory)) {
    expect(printed.stdout).toContain("the Worker runs on workerd")
    return printed
  }
  const after = yield* deploy(directory)
  if (after === undefined) {
    expect(printed.stdout).toMatch(/No plan yet.*\n +\S|"unavailable"/)
    return printed
  }

  const added = publicFilesOf(after).find((file) => !publicFilesOf(before).includes(file))
  expect(/more files are public[^:]*: (.*)/.exec(printed.stdout)?.[1]).toEqual(added && expect.stringContaining(added))
  expect(/runtime changes from (\w+) to (\w+), because/.exec(printed.stdout)?.slice(1))
    .toEqual(before.runtime === after.runtime ? undefined : [before.runtime, after.runtime])
  return printed
})

/** Checks any directory that deploys without settings. If `init` refuses it, it must have written none. */
export const check = Effect.fnUntraced(function*(directory: string) {
  const file = Path.join(directory, "function.json")
  if (Fs.existsSync(file) || (yield* deploy(directory)) === undefined) return
  const isAccepted = yield* Effect.isSuccess(init(directory, { force: true }))
  expect(Fs.existsSync(file)).toBe(isAccepted)
})
