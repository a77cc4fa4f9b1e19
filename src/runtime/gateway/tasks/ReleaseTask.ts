/** Runs a handler's `release` export as a task.
 *
 * It gets an instance of its own, outside any group and any pool. No call can reach that instance, and stopping it ends
 * the step, so a step that has timed out cannot overlap with the next deploy's. */
import * as Tasks from "../../../contract/options/Tasks.ts"
import type * as Executor from "../../../contract/protocol/Executor.ts"
import * as HeaderBlock from "../../../contract/protocol/HeaderBlock.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import * as ReleaseCall from "../../../contract/protocol/ReleaseCall.ts"
import * as TaskLink from "../../../contract/protocol/TaskLink.ts"
import * as InstanceStart from "../instances/InstanceStart.ts"

/** How long to wait for room on a full node. */
const patienceMs = 10_000

const call = (instance: Executor.Instance, timeoutMs: number, print: (text: string) => void): Promise<TaskLink.Exit> =>
  new Promise((resolve) => {
    const headers = HeaderBlock.fromPairs([["host", "localhost"], [ReleaseCall.header, "1"]])
    // A server that does not know the call must not take it for a request to change something.
    const head = { callId: "release", method: "OPTIONS", url: "/", headers, timeoutMs, depth: 0, hasBody: false }
    const stream = instance.call(head)
    let hasRun = false

    stream.onHead = (reply) => void (hasRun = Buffer.from(reply).includes(ReleaseCall.header))
    stream.onData = (chunk) => stream.consumed(chunk.length)
    stream.onEnd = () =>
      resolve(hasRun ? { kind: "exited", code: 0, message: "" } : TaskLink.failed("is not among the handler's exports"))
    stream.onError = (_, message) => {
      print(message)
      resolve(TaskLink.failed("failed"))
    }
    stream.end()
  })

export const start = async (
  resources: InstanceStart.Resources,
  manifest: Link.Version,
  { onOutput, timeoutMs = Tasks.defaultReleaseTimeoutMs, ...spec }: Executor.TaskSpec
): Promise<Executor.Task> => {
  const print = (text: string, stream: TaskLink.Output["stream"] = "stderr"): void =>
    void onOutput?.({ stream, data: Buffer.from(`${text}\n`) })
  const onLog = ({ level, text }: Executor.Log): void =>
    print(text, level === "warn" || level === "error" ? "stderr" : "stdout")

  // The health check may need what the step creates.
  const { group: _, health: __, ...options } = manifest.options ?? {}
  const room: InstanceStart.RoomRequest = {
    manifest: { ...manifest, options },
    since: resources.now(),
    need: () => "first",
    waiting: () => 1,
    patienceMs: () => patienceMs
  }
  const { promise: ended, resolve: end } = Promise.withResolvers<TaskLink.Exit>()
  const starting = new AbortController()

  const run = async (): Promise<TaskLink.Exit> => {
    const own = { ...spec, options, onLog, signal: starting.signal }
    const instance = await InstanceStart.launchWithRoom(resources, own, room)
    const timeout: TaskLink.Exit = { kind: "timeout", code: 1, message: `timed out after ${timeoutMs / 1000} s` }
    const cancel = resources.setTimer(timeoutMs, () => end(timeout))
    const exit = await (starting.signal.aborted ? ended : Promise.race([call(instance, timeoutMs, print), ended]))

    cancel()
    await instance.stop("the release step has ended")
    return exit
  }
  const exited = run().catch((error: unknown) => {
    // Only the output is masked.
    print(InstanceStart.asStartError(error).message)
    return TaskLink.failed("could not start")
  })
  return {
    exited,
    write: () => Promise.resolve(false),
    stop: async () => {
      end(TaskLink.stopped)
      starting.abort()
      await exited
    }
  }
}
