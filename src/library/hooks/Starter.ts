/** Runs handler commands through a small helper process (`StarterMain`), which is restarted on demand.
 *
 * Forking blocks the parent process while its page tables are copied. If the node spawned commands directly, each fork
 * would block it for 50 ms or more and delay gossip. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { type ChildProcess, spawn } from "node:child_process"
import process from "node:process"
import { fileURLToPath } from "node:url"
import * as Channel from "../../os/Channel.ts"
import type { Input } from "./Handler.ts"
import type { RunFailure } from "./Process.ts"

/** Runs a command and returns undefined on success. Interrupting the effect kills the command's processes and waits
 * for them to exit. */
export type Execute = (
  command: string,
  input: Input,
  onOutput?: (output: string) => void
) => Effect.Effect<RunFailure | undefined>

export interface StarterApi {
  /** A run that is stopped still gets a response, once its processes have exited. */
  readonly run: Channel.Request<
    Input & { readonly command: string },
    { readonly trouble?: RunFailure | undefined; readonly output: string }
  >
}

interface Helper {
  readonly child: ChildProcess
  readonly channel: Channel.Channel<StarterApi, unknown>
  hasEnded: boolean
}

const start = (env: NodeJS.ProcessEnv): Helper => {
  const child = spawn(process.execPath, [fileURLToPath(new URL("./StarterMain.ts", import.meta.url))], {
    stdio: ["ignore", "ignore", "ignore", "ipc"],
    env,
    detached: true // so that Ctrl-C reaches only the node
  })
  const channel = new Channel.Channel<StarterApi, unknown>((message) =>
    child.connected && child.send(message, () => {})
  )
  const helper = { child, channel, hasEnded: false }
  const onEnd = (): void => {
    helper.hasEnded = true
    channel.close()
  }
  child.on("message", channel.receive).on("error", onEnd).on("exit", onEnd)
  return helper
}

const ended: RunFailure = {
  problem: "the helper process that runs handlers exited",
  remedy: "check the system log for out-of-memory kills"
}

/** Starts the helper process. `variables` are added to every command's environment. */
export const make = Effect.fnUntraced(function*(
  variables: Readonly<Record<string, string>> = {}
): Effect.fn.Return<Execute, never, Scope.Scope> {
  const env = { ...process.env, ...variables }
  let helper = yield* Effect.acquireRelease(
    Effect.sync(() => start(env)),
    (): Effect.Effect<void> => Effect.sync(() => helper.child.connected && helper.child.disconnect())
  )
  return (command, input, onOutput) =>
    Effect.callback((resume) => {
      if (helper.hasEnded) helper = start(env)
      const { promise, resolve } = Promise.withResolvers<void>()
      const call = helper.channel.request("run", { ...input, command }, {}, (result) => {
        onOutput?.(result?.output ?? "")
        resume(Effect.succeed(result === undefined ? ended : result.trouble))
        resolve()
      })
      return Effect.promise(() => {
        call.stop()
        return promise
      })
    })
})
