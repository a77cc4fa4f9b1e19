/** `shoal service install` and `uninstall`: runs a node under systemd. Nothing is written until the settings have been
 * validated. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Result from "effect/Result"
import { execFile } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import * as ClusterKey from "../../library/membership/ClusterKey.ts"
import * as Endpoint from "../../library/settings/Endpoint.ts"
import * as NodeIsolation from "../../node/gateway/NodeIsolation.ts"
import * as IsolationChoice from "../../node/storage/IsolationChoice.ts"
import * as DataDirectory from "../../os/DataDirectory.ts"
import * as Interfaces from "../../os/net/Interfaces.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import type { NodeConfig } from "../../platform/config/NodeConfig.ts"
import type * as NodeSettings from "../../platform/config/NodeSettings.ts"
import { CommandError, fromSettings, UsageError } from "../Failure.ts"
import * as KeyOption from "../input/KeyOption.ts"
import * as SecretInput from "../input/SecretInput.ts"
import * as ServicePlan from "../service/ServicePlan.ts"
import { configFile, downFile, keyFile, service, sockets, user } from "../service/SystemdUnits.ts"
import { Session } from "../Session.ts"
import { configuration, type UpFlags } from "./Up.ts"

const dataDir = "/var/lib/shoal"
const allUnits = [service, ...sockets.map(({ unit }) => unit)]

const pathOf = (unit: string): string => `/etc/systemd/system/${unit}`

const installedUnits = (): ReadonlyArray<string> => allUnits.filter((unit) => Fs.existsSync(pathOf(unit)))

const requireSystemd = Effect.suspend(() => {
  if (!Fs.existsSync("/run/systemd/system")) {
    const remedy = "Run `shoal up` under your own supervisor instead."
    return Effect.fail(
      new CommandError({ reason: "no-systemd", message: "systemd is not running on this machine", remedy })
    )
  }
  return process.geteuid?.() === 0 ? Effect.void : Effect.fail(
    new CommandError({
      reason: "not-root",
      message: "managing the service requires root privileges",
      remedy: "Run it with sudo."
    })
  )
})

const run = (command: string, args: ReadonlyArray<string>): Effect.Effect<string, CommandError> =>
  Effect.callback((resume) => {
    execFile(command, args, (error, stdout, stderr) => {
      const message = `${command} ${args.join(" ")} failed: ${stderr.trim() || error?.message}`
      resume(error === null ? Effect.succeed(stdout) : Effect.fail(new CommandError({ message })))
    })
  })

const systemctl = (...args: ReadonlyArray<string>) => run("systemctl", ["--quiet", ...args])

const change = (path: string, action: () => Promise<void>): Effect.Effect<void, CommandError> =>
  Effect.tryPromise({
    try: action,
    catch: (cause) => new CommandError({ message: `cannot update ${path}: ${SystemError.explainFile(cause, path)}` })
  })

/** Writes a file with explicit permissions, regardless of the umask or of the file that it replaces. */
const write = (path: string, text: string, mode = 0o644): Effect.Effect<void, CommandError> =>
  change(path, () =>
    Fs.promises.mkdir(Path.dirname(path), { recursive: true })
      .then((created) => created === undefined ? undefined : Fs.promises.chmod(created, 0o755))
      .then(() => DataDirectory.put(path, text))
      .then(() => Fs.promises.chmod(path, mode)))

const remove = (units: ReadonlyArray<string>): Effect.Effect<void, CommandError> =>
  units.length === 0 ? Effect.void : Effect.andThen(
    systemctl("disable", ...units),
    Effect.forEach(units.map(pathOf), (path) => change(path, () => Fs.promises.rm(path)), { discard: true })
  )

/** Returns the cluster keys to install. An empty list means that the existing key file is kept. */
const readKeys = Effect.fnUntraced(function*(flags: KeyOption.Flags, file: NodeSettings.File | undefined) {
  const given = yield* KeyOption.read(flags, (yield* Session).env, file?.values)
  if (given.length > 0 || Fs.existsSync(keyFile)) return given
  const invalid = (problem: string) =>
    new UsageError({
      message: `the cluster key is missing or invalid: ${problem}; create one key for the whole cluster with ` +
        "`shoal key generate`, and pass it on stdin or with --key-file"
    })
  const text = yield* Effect.mapError(SecretInput.read("Cluster key"), ({ message }) => invalid(message))
  const lines = text.split("\n").filter((line) => line.trim() !== "")
  return yield* Effect.mapError(Effect.fromResult(Result.all(lines.map(ClusterKey.parse))), invalid)
})

/** Adds the last lines of the systemd journal to the error, because they show the actual cause. Given `--since` as well,
 * systemd 252 would apply `--lines` to the first lines. */
const explainFailure = Effect.fnUntraced(function*(cause: CommandError) {
  const args = ["--quiet", "--boot", "--output=cat", "--lines=10", ...allUnits.map((unit) => `--unit=${unit}`)]
  yield* Effect.ignore(run("journalctl", ["--sync"])) // The lines that have arrived are still of use.
  const lines = (yield* Effect.orElseSucceed(run("journalctl", args), () => "")).trim().split("\n")
  // The lines of the node that was stopped end where systemd starts the new one.
  const failedAt = lines.findLastIndex((line) => line.includes("Failed with result"))
  const journal = lines.slice(
    Math.max(0, lines.findLastIndex((line, at) => at < failedAt && line.startsWith("Starting ")))
  ).join("\n")
  return yield* new CommandError({
    reason: "not-started",
    message: `the service was installed but did not start:\n${journal || cause.message}`,
    remedy: "Fix the cause and run this command again. If a port is in use, `sudo ss -ltnp` shows what is using it."
  })
})

/** Warns if the installed settings have a URL with a password that other users could read. */
const warnIfExposed = Effect.gen(function*() {
  const mode = Fs.statSync(configFile, { throwIfNoEntry: false })?.mode ?? 0
  if ((mode & 0o004) === 0 || !/:\/\/[^"/@]*:[^"/@]+@|password=/.test(TextFile.readSync(configFile) ?? "")) return
  yield* (yield* Session).printError(
    `warning: every user of this machine could read the password in ${configFile}; only root can from now on, ` +
      "but you should change the password\n"
  )
})

/** A change of isolation makes systemd rename the data directory. Across mounts that fails, and the node would then
 * start without its data. */
const checkDataMove = Effect.fnUntraced(function*(isIsolated: boolean) {
  const hidden = "/var/lib/private/shoal"
  const [from, to] = isIsolated ? [hidden, dataDir] : [dataDir, hidden]
  if (!Fs.existsSync(`${dataDir}/membership`) || Fs.realpathSync(dataDir) !== from) return
  const mountOf = (path: string) => run("findmnt", ["--noheadings", "--output=TARGET", `--target=${path}`])
  if ((yield* mountOf(from)) === (yield* mountOf(Fs.existsSync(Path.dirname(to)) ? Path.dirname(to) : "/var/lib"))) {
    return
  }
  return yield* new CommandError({
    message: `--isolation: systemd cannot move the data from ${from} to ${to}, which is on another mount`,
    remedy: `Stop the service and its sockets, move or mount the data at ${to}, and run this command again.`
  })
})

const isolationOf = (config: NodeConfig): "off" | "required" =>
  IsolationChoice.read(config, { homeDir: dataDir }).isolation

const describe = ({ config }: ServicePlan.Plan): string => {
  const ports = [config.public, config.publicTls].flatMap((address) => address?.port ?? [])
  const server = config.http.port === 8080 && config.http.host === "127.0.0.1"
    ? ""
    : ` --server http://${Endpoint.format(config.http)}`
  return [
    `${config.name} is running and will start at boot`,
    ...ports.length === 0 ? [] : [`  public:   port ${ports.join(" and ")}`],
    `  settings: ${configFile}`,
    `  data:     ${dataDir}`,
    "  logs:     journalctl -u shoal",
    `  status:   sudo shoal status${server}`
  ].join("\n")
}

export const install = Effect.fn("Service.install")(
  function*(flags: Omit<UpFlags, "dieWithParent"> & { readonly dryRun?: boolean }) {
    const session = yield* Session
    const { entry, env, home, hostname, version } = session
    yield* requireSystemd
    const path = flags.config ?? env["SHOAL_CONFIG"] ?? (Fs.existsSync(configFile) ? configFile : undefined)
    const file = yield* configuration(path)
    const input = { flags, env, file, home, hostname, version, addressOn: Interfaces.find, textOf: TextFile.readSync }
    const plan = yield* Effect.mapError(
      Effect.fromResult(ServicePlan.make(input, [process.execPath, entry], isolationOf)),
      (message) => new UsageError({ message })
    )
    if (plan.config.isolation === "required") {
      const checked = NodeIsolation.prepare({ ...plan.config, dataDir }, { hasKey: true, homeDir: undefined })
      yield* Effect.mapError(checked, fromSettings)
    }
    yield* checkDataMove(plan.config.isolation === "required")
    const dropped = [file?.values["grant"] ?? []].flat().filter((each) => !plan.values["grant"]?.includes(each))
    if (dropped.length > 0) {
      yield* session.printError(`warning: --grant replaces all grants, so this removes ${dropped.join(", ")}\n`)
    }
    if (flags.dryRun === true) {
      return yield* session.print(flags.json ? `{"dryRun":true}\n` : "the settings are valid; nothing was changed\n")
    }
    const keys = yield* readKeys(flags, file)
    if (plan.config.isolation === "required") yield* run("systemd-sysusers", ["--inline", `u ${user}`])
    const installed = installedUnits()
    // Only stop the socket units if their addresses change. Open sockets queue requests while the node restarts.
    if (installed.some((unit) => unit !== service && TextFile.readSync(pathOf(unit)) !== plan.units.get(unit))) {
      yield* systemctl("stop", ...installed)
    }
    yield* remove(installed.filter((unit) => !plan.units.has(unit)))
    yield* warnIfExposed
    yield* write(configFile, `${Formatter.formatJson(plan.values, { space: 2 })}\n`, 0o600)
    if (keys.length > 0) yield* write(keyFile, keys.map((key) => `${ClusterKey.format(key)}\n`).join(""), 0o600)
    for (const [unit, text] of plan.units) yield* write(pathOf(unit), text)
    yield* systemctl("enable", ...plan.units.keys())
    if (!flags.json) {
      yield* session.printError(`starting ${plan.config.name}; follow its logs with journalctl -fu shoal\n`)
    }
    // Otherwise, a failure would be reported only after the pause between attempts.
    yield* change(downFile, () => Fs.promises.rm(downFile, { force: true }))
    yield* Effect.catch(systemctl("restart", service), explainFailure)
    const summary = { name: plan.config.name, config: configFile, dataDir, units: [...plan.units.keys()] }
    yield* session.print(`${flags.json ? Formatter.formatJson(summary) : describe(plan)}\n`)
  }
)

export const uninstall = Effect.fn("Service.uninstall")(function*(flags: { readonly json: boolean }) {
  const session = yield* Session
  yield* requireSystemd
  const units = installedUnits()
  if (units.length > 0) {
    if (!flags.json) yield* session.printError("leaving the cluster ...\n")
    yield* systemctl("stop", ...units)
    yield* remove(units)
    yield* systemctl("daemon-reload")
  }
  const text = units.length === 0
    ? "the service is not installed"
    : `removed the service; its settings and key are still in /etc/shoal, and its data in ${dataDir}`
  yield* session.print(`${flags.json ? Formatter.formatJson({ units }) : text}\n`)
})
