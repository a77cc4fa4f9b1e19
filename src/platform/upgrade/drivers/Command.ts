/** An upgrade driver that runs an operator's script as `COMMAND launch`, `COMMAND list` and `COMMAND end`.
 *
 * This driver runs one launch at a time and skips duplicates, so the script can stay simple. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Redacted from "effect/Redacted"
import { spawn } from "node:child_process"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import process from "node:process"
import * as ClusterKey from "../../../library/membership/ClusterKey.ts"
import * as DataDirectory from "../../../os/DataDirectory.ts"
import * as Signal from "../../../os/process/Signal.ts"
import { Infrastructure, InfrastructureError, type Launch, type LaunchStatus } from "../Infrastructure.ts"
import { attempt, refuse } from "./DriverError.ts"
import * as LaunchEnv from "./LaunchEnv.ts"

export interface Options extends LaunchEnv.Options {
  readonly command: string
}

type Verb = "launch" | "list" | "end"

/** `end` has a long timeout because the node drains its calls first. */
const timeouts = { launch: "2 minutes", list: "30 seconds", end: "20 minutes" } as const
const maxOutput = 1024 * 1024

const lastLine = (text: string): string =>
  text.trim().split("\n").at(-1)?.replace(/\p{Cc}/gu, " ").trim().slice(0, 200) ?? ""

/** Returns the script's environment. This node's settings are removed, so that the new node does not inherit them. */
const environment = (): Readonly<Record<string, string | undefined>> =>
  Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !name.startsWith("SHOAL_") && !name.startsWith("npm_"))
  )

/** Runs the script and returns its output. The output is captured in files instead of pipes, because a background
 * process that the script starts could keep a pipe open indefinitely. */
const run = async (
  { command, folder, variables, verb }: {
    readonly command: string
    readonly verb: Verb
    readonly variables: Readonly<Record<string, string>>
    readonly folder: string
  },
  signal: AbortSignal
): Promise<string> => {
  await DataDirectory.make(folder)
  const own = await Fs.mkdtemp(Path.join(folder, "command-"))
  const output = Path.join(own, "output")
  const errors = Path.join(own, "errors")
  const files: Array<Fs.FileHandle> = []
  const open = async (path: string): Promise<number> => {
    const file = await Fs.open(path, "w")
    files.push(file)
    return file.fd
  }
  try {
    const out = await open(output)
    const err = await open(errors)
    const child = spawn("/bin/sh", ["-c", `${command} ${verb}`], {
      env: { ...environment(), ...variables },
      detached: true,
      stdio: ["ignore", out, err]
    })
    const stop = () => Signal.sendToGroup(child.pid, "SIGKILL")
    signal.addEventListener("abort", stop, { once: true })
    const code = await new Promise<number | null>((resolve, reject) => {
      child.once("error", reject)
      child.once("exit", resolve)
    }).finally(() => signal.removeEventListener("abort", stop))
    if ((await Fs.stat(output)).size > maxOutput) throw refuse(`\`${command} ${verb}\` printed more than 1 MB`)
    const text = await Fs.readFile(output, "utf8")
    if (code === 0) return text
    const words = lastLine(await Fs.readFile(errors, "utf8")) || lastLine(text) || "no output"
    throw refuse(`\`${command} ${verb}\` exited with ${code ?? "a signal"}: ${words}`)
  } finally {
    for (const file of files) await file.close()
    await Fs.rm(own, { recursive: true, force: true })
  }
}

/** Parses the output of `list`, which has one line per node: `ID running` or `ID ended REASON`. */
const parseList = (text: string, command: string): ReadonlyArray<LaunchStatus> =>
  text.split("\n").map((line) => line.trim()).filter((line) => line !== "").map((line): LaunchStatus => {
    const [, id, state, detail] = /^([0-9a-f]{16}) (running|ended)(?: (.*))?$/.exec(line) ?? []
    if (id === undefined || (state !== "running" && state !== "ended")) {
      const excerpt = JSON.stringify(line.slice(0, 80))
      throw new InfrastructureError({
        reason: "malformed",
        message: `\`${command} list\` printed ${excerpt} instead of \`ID running\` or \`ID ended REASON\``
      })
    }
    return { id, state, ...(detail === undefined ? {} : { detail: lastLine(detail) }) }
  })

const make = (own: Options): Infrastructure["Service"] => {
  const { command, config } = own
  const folder = Path.resolve(config.dataDir, ".launches")
  const invoke = (verb: Verb, variables: Readonly<Record<string, string>> = {}) =>
    Effect.timeoutOrElse(attempt((signal) => run({ command, verb, variables, folder }, signal), folder), {
      duration: timeouts[verb],
      orElse: () => Effect.fail(refuse(`\`${command} ${verb}\` timed out after ${timeouts[verb]} and was killed`))
    })
  const list = Effect.flatMap(invoke("list"), (text) => attempt(async () => parseList(text, command)))
  const launch = (launch: Launch) =>
    Effect.gen(function*() {
      if ((yield* list).some(({ id }) => id === launch.id)) return
      const { entry, release } = launch.installed
      yield* invoke("launch", {
        ...LaunchEnv.variables(own, launch),
        ...(own.ring === undefined ? {} : { SHOAL_KEY: ClusterKey.format(own.ring.primary().secret) }),
        ...(config.queue === undefined ? {} : { SHOAL_QUEUE: Redacted.value(config.queue) }),
        SHOAL_LAUNCH_ID: launch.id,
        SHOAL_REPLACES: launch.replaces,
        SHOAL_PROGRAM: entry,
        SHOAL_VERSION: release.version
      })
    })
  return LaunchEnv.infrastructure({
    name: `command:${command}`,
    by: "master",
    launch,
    list,
    end: (id) => Effect.asVoid(invoke("end", { SHOAL_LAUNCH_ID: id }))
  })
}

export const layer = (own: Options): Layer.Layer<Infrastructure> => Layer.sync(Infrastructure, () => make(own))
