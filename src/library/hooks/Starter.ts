/** Runs handler commands through a small helper process (`StarterMain`), which is restarted on demand.
 *
 * Forking blocks the parent process while its page tables are copied. If the node spawned commands directly, each fork
 * would block it for 50 ms or more and delay gossip. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { type ChildProcess, spawn } from "node:child_process"
import process from "node:process"
import { fileURLToPath } from "node:url"
import type { Input } from "./Handler.ts"
import type { RunFailure } from "./Process.ts"

/** Runs a command and returns undefined on success. Interrupting the effect kills the command's processes and waits
 * for them to exit. */
export type Execute = (
  command: string,
  input: Input,
  onOutput?: (output: string) => void
) => Effect.Effect<RunFailure | undefined>

export type ToStarter =
  | (Input & { readonly _tag: "Run"; readonly id: number; readonly command: string })
  /** Cancels a run. The helper still responds with `FromStarter`. */
  | { readonly _tag: "End"; readonly id: number }

export interface FromStarter {
  readonly id: number
  readonly trouble?: RunFailure | undefined
  readonly output?: string
}

class Starter {
  readonly #waiting = new Map<number, (result: FromStarter) => void>()
  #child: ChildProcess | undefined
  #lastId = 0
  readonly #env: NodeJS.ProcessEnv

  constructor(env: NodeJS.ProcessEnv) {
    this.#env = env
    this.#start()
  }

  #start(): void {
    const child = spawn(process.execPath, [fileURLToPath(new URL("./StarterMain.ts", import.meta.url))], {
      stdio: ["ignore", "ignore", "ignore", "ipc"],
      env: this.#env,
      detached: true // so that Ctrl-C reaches only the node
    })
    this.#child = child
    child.on("message", (result: FromStarter) => this.#finish(result))
    const onEnd = () => {
      if (this.#child !== child) return
      this.#child = undefined
      for (const id of this.#waiting.keys()) this.#finish({ id, trouble: ended })
    }
    child.on("error", onEnd).on("exit", onEnd)
  }

  run(command: string, input: Input): { readonly end: () => void; readonly done: Promise<FromStarter> } {
    if (this.#child === undefined) this.#start()
    const id = ++this.#lastId
    const { promise, resolve } = Promise.withResolvers<FromStarter>()
    this.#waiting.set(id, resolve)
    this.#send({ ...input, _tag: "Run", id, command })
    return { done: promise, end: () => this.#send({ _tag: "End", id }) }
  }

  close(): void {
    const child = this.#child
    this.#child = undefined
    if (child?.connected === true) child.disconnect()
  }

  #send(message: ToStarter): void {
    if (this.#child?.connected === true) this.#child.send(message, () => {})
  }

  #finish(result: FromStarter): void {
    this.#waiting.get(result.id)?.(result)
    this.#waiting.delete(result.id)
  }
}

const ended: RunFailure = {
  problem: "the helper process that runs handlers exited",
  remedy: "check the system log for out-of-memory kills"
}

/** Starts the helper process. `variables` are added to every command's environment. */
export const make = (
  variables: Readonly<Record<string, string>> = {}
): Effect.Effect<Execute, never, Scope.Scope> =>
  Effect.map(
    Effect.acquireRelease(
      Effect.sync(() => new Starter({ ...process.env, ...variables })),
      (starter) => Effect.sync(() => starter.close())
    ),
    (starter): Execute => (command, input, onOutput) =>
      Effect.callback((resume) => {
        const { done, end } = starter.run(command, input)
        void done.then(({ output = "", trouble }) => {
          onOutput?.(output)
          resume(Effect.succeed(trouble))
        })
        return Effect.promise(() => {
          end()
          return done
        })
      })
  )
