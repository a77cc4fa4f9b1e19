/** The entry point of the supervisor, the executor host that runs each app instance and task as a separate process.
 *
 * It handles the same control messages as `HostMain`, but never runs user code itself. When the node disconnects,
 * the supervisor stops them all and exits.
 *
 * Invariants: F2 (a function has only a bounded effect on its node and on other functions), M5 (queues, tables and
 * timers are bounded). */
import * as Path from "node:path"
import process from "node:process"
import { fileURLToPath } from "node:url"
import * as Directory from "../../os/Directory.ts"
import * as IdleHeap from "../../os/v8/IdleHeap.ts"
import * as Control from "./channel/Control.ts"
import { App } from "./process/App.ts"
import { WorkDirectories } from "./process/WorkDirectories.ts"
import type { Profile } from "./sandbox/Sandbox.ts"
import { TaskRun } from "./tasks/TaskRun.ts"

const main = fileURLToPath(new URL("./ProcessMain.ts", import.meta.url))
const apps = new Map<number, App>()
const tasks = new Map<number, TaskRun>()
const directories = new WorkDirectories()
let socketDirectory: string | undefined
/** Set if the node isolates functions. */
const profile: Profile | undefined = process.argv[2] === undefined ? undefined : JSON.parse(process.argv[2])
const Sandboxed = profile && await import("./sandbox/AppSandbox.ts")

const send = (message: Control.ToNode): void => {
  if (process.connected) process.send?.(message, () => {})
}

const receive = (message: Control.ToHost): void => {
  if (message._tag === "Kill") return (apps.get(message.id) ?? tasks.get(message.id))?.stop()
  if (message._tag === "Acknowledge") return tasks.get(message.id)?.acknowledge(message.stream)
  if (message._tag === "Input") return tasks.get(message.id)?.write(Buffer.from(message.base64, "base64"))
  if (message._tag === "Run") {
    const task = new TaskRun(message, profile, send)
    tasks.set(message.id, task)
    return void task.done.then(() => tasks.delete(message.id))
  }
  if (message._tag === "Assign") return apps.get(message.id)?.assign()
  if (message._tag === "Serve") return apps.get(message.id)?.watchData()
  if (message._tag === "Ask") {
    const { about, id, question } = message
    const answered = apps.get(id)?.answer(about) ?? Promise.resolve({})
    return void answered.then((answer) => send({ _tag: "Answer", id, question, answer }))
  }
  if (message._tag === "Measure") return apps.get(message.id)?.measure(message.started)
  if (message.app === undefined) return
  const sockets = Path.dirname(message.path)
  const sandbox = profile && Sandboxed && new Sandboxed.AppSandbox(profile, directories, sockets)
  socketDirectory = sandbox === undefined ? sockets : Path.dirname(sockets)
  const app = new App({ ...message, ...message.app, main, directories: sandbox ?? directories, sandbox, send })
  apps.set(message.id, app)
  void app.done.then(() => apps.delete(message.id))
}

const shutDown = async (): Promise<void> => {
  for (const app of apps.values()) app.stop()
  for (const task of tasks.values()) task.abandon()
  await Promise.all([...apps.values(), ...tasks.values()].map(({ done }) => done))
  await directories.close()
  if (socketDirectory !== undefined) Directory.removeSync(socketDirectory)
  process.exit(0)
}

process.on("disconnect", () => void shutDown())
for (const signal of Control.ignoredSignals) process.on(signal, () => {})
process.on("message", receive)
process.title = "shoal supervisor"
IdleHeap.shrink()
// The node may have exited before the disconnect listener was attached.
if (!process.connected) void shutDown()
