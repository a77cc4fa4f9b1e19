/** An upgrade driver in which each node spawns its replacement as a local process.
 *
 * The replacement inherits the node's arguments, listening sockets and stdio, but gets its own name, data directory and
 * ports. It also stays in the old node's process group, so a service manager would kill it when the old node exits.
 * Nodes under a service manager therefore use `InPlace` instead. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { spawn } from "node:child_process"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import * as ClusterKey from "../../../library/membership/ClusterKey.ts"
import { formatAddress } from "../../../library/membership/Transport.ts"
import type { Address } from "../../../library/swim/Member.ts"
import * as DataDirectory from "../../../os/DataDirectory.ts"
import * as ProcessIdentity from "../../../os/process/ProcessIdentity.ts"
import * as ProcessStat from "../../../os/process/ProcessStat.ts"
import type { Sockets } from "../../../os/process/ServiceManager.ts"
import * as Signal from "../../../os/process/Signal.ts"
import type { NodeConfig } from "../../config/NodeConfig.ts"
import { Infrastructure, type Launch, type LaunchStatus as Found } from "../Infrastructure.ts"
import * as Arguments from "./Arguments.ts"
import * as DataSlots from "./DataSlots.ts"
import { attempt, refuse } from "./DriverError.ts"
import * as LaunchInfo from "./LaunchInfo.ts"
import * as Ports from "./Ports.ts"
import * as Preflight from "./Preflight.ts"
import * as Reexec from "./Reexec.ts"

/** The node that performs the launch. */
export interface Options {
  readonly config: NodeConfig
  readonly home: LaunchInfo.Home
  readonly gossip: Address
  readonly sockets: () => Sockets
  /** How long a replacement node may take to shut down before it is killed. */
  readonly patienceMs: number
}

const suffix = ".b"
/** The name length limit for master-eligible nodes, in bytes. */
const maxNameBytes = 63

/** Alternates between `NAME` and `NAME.b`. */
export const successor = (name: string): string =>
  name.endsWith(suffix) ? name.slice(0, -suffix.length) : `${name}${suffix}`

const nextSlot = ({ config, home }: Options): string => DataSlots.other(home.dataDir, config.dataDir)

/** The wrapper script's exit code when the PID file already exists. */
const alreadyStarted = 75

/** A wrapper script that creates the PID file and then starts the node. It fails if the file already exists, so each
 * launch runs at most once, even after a crash. */
const script = `set -C
{ read -r boot </proc/sys/kernel/random/boot_id; read -r stat </proc/$$/stat; } 2>/dev/null
{ printf '%s\\n%s\\n%s\\n' "$$" "$boot" "$stat" >"$0"; } 2>/dev/null || exit ${alreadyStarted}
exec "$@"`
/** Number of finished launches to keep. */
const maxHistory = 16

const pollMs = 50

export const layer = (own: Options): Layer.Layer<Infrastructure> => Layer.sync(Infrastructure, () => make(own))

const make = (own: Options): Infrastructure["Service"] => {
  const root = Path.resolve(own.config.dataDir, ".launches")
  const children: Children = new Map()
  return Infrastructure.of({
    name: "processes",
    by: "node",
    successor,
    launch: Effect.fnUntraced(function*(launch) {
      const folder = Path.join(root, launch.id)
      if ((yield* attempt(() => readPidFile(folder))) !== undefined) return
      // This waits for the slot's previous node to release its lock. By then, that node has also released its ports.
      yield* DataSlots.prepare({ from: own.config.dataDir, to: nextSlot(own) })
      yield* attempt(() => start(own, folder, launch, (ended) => children.set(launch.id, ended)))
    }),
    list: attempt(() => listIn(root, children)),
    end: (id) => attempt(() => end(Path.join(root, id), own.patienceMs))
  })
}

/** Maps each launch ID to a promise that resolves once its process's exit has been recorded. */
type Children = Map<string, Promise<unknown>>

const start = async (
  own: Options,
  folder: string,
  launch: Launch,
  onStarted: (ended: Promise<unknown>) => void
): Promise<void> => {
  if (await readPidFile(folder) !== undefined) return
  const { entry } = launch.installed
  if (Buffer.byteLength(launch.name) > maxNameBytes) {
    throw refuse(`the name ${launch.name} is too long: the limit is 63 bytes, including the suffix that upgrades add`)
  }
  await Fs.access(entry).catch(() => {
    throw refuse(`the entry point ${entry} does not exist`)
  })
  const settings = await settingsOf(own, launch.name)
  await DataDirectory.make(folder)
  const file = Path.join(folder, "launch")
  const { descriptors, inherited: { http: socket, ...publicSockets } } = Reexec.renumber(own.sockets(), 3)
  const info: LaunchInfo.LaunchInfo = {
    id: launch.id,
    replaces: launch.replaces,
    home: own.home,
    ...(socket === undefined ? {} : { socket }),
    ...(Object.keys(publicSockets).length === 0 ? {} : { publicSockets })
  }
  await DataDirectory.put(file, JSON.stringify(info))
  const args = [...Arguments.replace(own.home.args, settings), `--join=${formatAddress(own.gossip)}`]
  const ended = spawnNode(own, { folder, entry, args, file, descriptors })
  onStarted(ended)
  while (await readPidFile(folder) === undefined) if (await Promise.race([ended, sleep(pollMs, false)])) return
}

/** Returns the flags that differ from the original command line. */
const settingsOf = async (own: Options, name: string): Promise<Readonly<Record<string, string>>> => {
  const { config: { advertise, bind, data, http, rpc }, home } = own
  const settings = { name, "data-dir": nextSlot(own), http: formatAddress({ ...http, port: 0 }) }
  if (advertise !== undefined && advertise.port !== bind.port) {
    throw refuse(
      "--advertise and --bind use different ports, so a replacement node on this machine would be unreachable: use --infrastructure in-place"
    )
  }
  const ports = await Ports.choose(home.ports ?? { bind: bind.port, rpc: rpc.port, data: data.port }, own.config)
  return {
    ...settings,
    bind: formatAddress({ ...bind, port: ports.bind }),
    ...(advertise === undefined ? {} : { advertise: formatAddress({ ...advertise, port: ports.bind }) }),
    rpc: formatAddress({ ...rpc, port: ports.rpc }),
    data: formatAddress({ ...data, port: ports.data })
  }
}

/** Returns the replacement's environment. `npm_lifecycle_event` is removed, because a node that sees this variable
 * assumes that npm started it and exits when its parent does. */
const environment = ({ config }: Options, file: string) => {
  const { npm_lifecycle_event: _, ...env } = process.env
  const key = config.keys?.[0]
  return { ...env, [LaunchInfo.variable]: file, ...(key === undefined ? {} : { SHOAL_KEY: ClusterKey.format(key) }) }
}

/** Spawns the replacement. Resolves once its exit has been recorded. */
const spawnNode = (
  own: Options,
  { args, descriptors, entry, file, folder }: {
    readonly folder: string
    readonly entry: string
    readonly args: ReadonlyArray<string>
    readonly file: string
    readonly descriptors: ReadonlyArray<number>
  }
): Promise<true> => {
  const command = [process.execPath, ...process.execArgv, entry, ...args]
  const child = spawn("/bin/sh", ["-c", script, Path.join(folder, "process"), ...command], {
    env: environment(own, file),
    stdio: ["inherit", "inherit", "inherit", ...descriptors]
  })
  child.unref()
  return new Promise<true>((resolve) => {
    child.once("error", (error) => void writeEnd(folder, error.message).then(() => resolve(true)))
    child.once("exit", (code, signal) => {
      const how = signal === null ? `exit ${code ?? 0}` : `killed by ${signal}`
      const written = code === alreadyStarted ? Promise.resolve() : recordExit(folder, entry, how)
      void written.then(() => resolve(true))
    })
  })
}

const writeEnd = (folder: string, text: string): Promise<void> =>
  Fs.writeFile(Path.join(folder, "end"), text).catch(() => {})

/** Records that a launched node has exited. If the node failed without saving a reason, runs the preflight check to
 * diagnose the failure. */
const recordExit = async (folder: string, entry: string, how: string): Promise<void> => {
  const words = how === "exit 0" || LaunchInfo.readExitReason(folder) !== undefined
    ? undefined
    : await Preflight.check(entry)
  await writeEnd(folder, words === undefined ? how : `${how}: ${words}`)
}

/** Reads a launch's PID file, if it has been fully written. */
const readPidFile = async (folder: string): Promise<ProcessIdentity.ProcessIdentity | undefined> => {
  const text = await Fs.readFile(Path.join(folder, "process"), "utf8").catch(() => "")
  const [pid = "", boot = "", stat = "", end] = text.split("\n")
  return /^[1-9]\d*$/.test(pid) && end !== undefined
    ? { pid: Number(pid), boot, started: ProcessStat.parse(stat).started }
    : undefined
}

const listIn = async (root: string, children: Children): Promise<ReadonlyArray<Found>> => {
  const ids = await Fs.readdir(root).catch(() => [])
  const all = await Promise.all(ids.map(async (id) => {
    const folder = Path.join(root, id)
    const mark = await readPidFile(folder)
    const { mtimeMs } = await Fs.stat(folder)
    return { found: await inspect(folder, { id, mark, ended: children.get(id) }), folder, mtimeMs }
  }))
  const ended = all.filter(({ found }) => found?.state === "ended").sort((a, b) => b.mtimeMs - a.mtimeMs)
  const forgotten = new Set(ended.slice(maxHistory))
  for (const { folder } of forgotten) await Fs.rm(folder, { recursive: true, force: true })
  return all.flatMap((one) => one.found === undefined || forgotten.has(one) ? [] : [one.found])
}

/** Returns a launch's status, or undefined if its process never started. */
const inspect = async (
  folder: string,
  { ended, id, mark }: {
    readonly id: string
    readonly mark: ProcessIdentity.ProcessIdentity | undefined
    readonly ended: Promise<unknown> | undefined
  }
): Promise<Found | undefined> => {
  if (mark !== undefined && await ProcessIdentity.isRunning(mark)) return { id, state: "running" }
  if (mark !== undefined) await ended
  const how = await Fs.readFile(Path.join(folder, "end"), "utf8").catch(() => undefined)
  if (how === undefined && mark === undefined) return undefined
  const words = LaunchInfo.readExitReason(folder)
  return {
    id,
    state: "ended",
    detail: [how ?? "its process is no longer running", words].filter((text) => text).join(": ")
  }
}

const end = async (folder: string, patienceMs: number): Promise<void> => {
  const mark = await readPidFile(folder)
  if (mark === undefined || !await ProcessIdentity.isRunning(mark)) return
  const until = performance.now() + patienceMs
  Signal.send(mark.pid, "SIGTERM")
  while (await ProcessIdentity.isRunning(mark)) {
    if (performance.now() > until) Signal.send(mark.pid, "SIGKILL")
    await sleep(pollMs)
  }
}
