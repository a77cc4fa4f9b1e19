/** Starts the members of the tiers benchmarks, and sends them commands. */
import type * as Effect from "effect/Effect"
import { type ChildProcess, spawn } from "node:child_process"
import * as Path from "node:path"
import process from "node:process"
import type { Commands } from "./MemberMain.ts"

const children: Array<ChildProcess> = []

export const killAll = () => children.forEach((child) => child.kill("SIGKILL"))

/** `launcher` is a command that runs the member. */
export const start = async (
  name: string,
  join: ReadonlyArray<string>,
  env = {},
  launcher: ReadonlyArray<string> = []
) => {
  const [command, ...args] = [
    ...launcher,
    process.execPath,
    ...process.execArgv,
    Path.join(import.meta.dirname, "MemberMain.ts")
  ]
  const child = spawn(command, [...args, name, ...join], {
    env: { ...process.env, ...env },
    stdio: ["ignore", "inherit", "inherit", "ipc"],
    serialization: "advanced"
  })
  children.push(child)
  const waiting: Array<PromiseWithResolvers<unknown>> = [Promise.withResolvers()]
  child.on(
    "message",
    ({ error, id, result }: { id: number; result: unknown; error?: string }) =>
      error === undefined ? waiting[id]?.resolve(result) : waiting[id]?.reject(new Error(`${name}: ${error}`))
  )
  child.on("exit", () => waiting.forEach(({ reject }) => reject(new Error(`${name} exited`))))
  await waiting[0]?.promise
  return <C extends keyof Commands>(command: C, ...[argument]: Parameters<Commands[C]>) => {
    const answer = Promise.withResolvers<unknown>()
    child.send({ id: waiting.push(answer) - 1, command, argument })
    return answer.promise as Promise<Effect.Success<ReturnType<Commands[C]>>>
  }
}
