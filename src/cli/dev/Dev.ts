/** `shoal dev`: runs a local cluster of child processes and redeploys functions when their files change.
 *
 * During startup, a node failure or compile error stops everything. After startup, a node crash is only reported, and
 * the other nodes keep running. On exit, all nodes shut down in parallel. */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import * as fs from "node:fs/promises"
import { createServer } from "node:net"
import { tmpdir } from "node:os"
import * as path from "node:path"
import type { Choices } from "../../bundler/workerd/Config.ts"
import { format, type Secret as ClusterKey } from "../../library/membership/ClusterKey.ts"
import * as DataDirectory from "../../os/DataDirectory.ts"
import * as Directory from "../../os/Directory.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as Schemas from "../../platform/api/Schemas.ts"
import * as DevelopmentKey from "../../platform/config/DevelopmentKey.ts"
import * as NodeSettings from "../../platform/config/NodeSettings.ts"
import * as Project from "../../platform/declaration/Project.ts"
import * as Since from "../../platform/telemetry/logs/Since.ts"
import * as AdminClient from "../client/AdminClient.ts"
import * as Contexts from "../client/Contexts.ts"
import * as LogStream from "../client/LogStream.ts"
import * as Deploy from "../commands/Deploy.ts"
import * as DeployBundle from "../deploy/DeployBundle.ts"
import { CommandError, UsageError } from "../Failure.ts"
import * as KeyOption from "../input/KeyOption.ts"
import * as Domains from "../options/Domains.ts"
import * as Report from "../output/Report.ts"
import { type Ready, Session } from "../Session.ts"
import * as DevDebugger from "./DevDebugger.ts"
import * as DevEntry from "./DevEntry.ts"
import * as DevFunctions from "./DevFunctions.ts"
import * as DevHosts from "./DevHosts.ts"
import * as DevProcess from "./DevProcess.ts"
import * as DevProject from "./DevProject.ts"
import * as DevScreen from "./DevScreen.ts"
import * as DevSecrets from "./DevSecrets.ts"
import * as DevUpgrade from "./DevUpgrade.ts"
import * as DevVariables from "./DevVariables.ts"
import * as DevView from "./DevView.ts"
import * as VariableReport from "./VariableReport.ts"

export interface DevFlags extends KeyOption.Flags, Choices {
  readonly files: ReadonlyArray<string>
  readonly nodes: string | undefined
  readonly port: string | undefined
  readonly dataDir: string | undefined
  readonly logLevel: string | undefined
  readonly upgrade: boolean
  readonly inspect?: boolean
  readonly inspectPort?: string | undefined
  readonly type?: string | undefined
  readonly environment?: string | undefined
  readonly group?: string | undefined
  readonly json: boolean
}

interface Node {
  readonly process: DevProcess.DevProcess
  readonly ready: Ready
}

const maxNodes = 32
const startTimeout = Duration.seconds(30)
const formationTimeout = Duration.seconds(15)
const pollInterval = "500 millis"

const nodeName = (index: number): string => `n${index + 1}`

/** Someone who has logged in could take another cluster's responses for this one's. */
const warnAboutContext = Effect.gen(function*() {
  const { env, printError } = yield* Session
  const variables = ["SHOAL_SERVER", "SHOAL_CONTEXT"].filter((name) => (env[name] ?? "") !== "")
  const unset = variables.length === 0 ? "" : `unset ${variables.join(" and ")}, then `
  const warning = yield* Effect.match(Contexts.select({ server: undefined }), {
    onFailure: ({ message }) => message,
    onSuccess: (context) =>
      context &&
      `other commands use the context ${context.name}; to reach these nodes, ${unset}run \`shoal context use local\``
  })
  if (warning !== undefined) yield* printError(`shoal: warning: ${warning}\n`)
})

export const dev = Effect.fn("Dev.dev")(function*(flags: DevFlags) {
  const session = yield* Session
  const started = yield* Clock.currentTimeMillis
  const paths = Project.orWorkingDirectory(flags.files)
  const files = yield* DevProject.expand(paths)
  const options = yield* optionsOf({ ...flags, files }, paths.filter(Project.isAt))
  yield* warnAboutContext
  yield* session.serving
  return yield* Effect.scoped(Effect.gen(function*() {
    const screen = yield* DevScreen.make(flags.json)
    const folder = yield* makeDataDirectory(flags.dataDir)
    const dataDirs = Array.from({ length: options.count }, (_, index) => path.join(folder, nodeName(index)))
    if (options.key === undefined) yield* attempt(() => DevelopmentKey.install(dataDirs), `cannot write to ${folder}`)
    const releases = flags.upgrade ? yield* makeReleaseDirectory(folder) : undefined
    // Bundle while the nodes start, so that a compile error aborts startup early.
    const [bundles, nodes] = yield* Effect.all(
      [
        DeployBundle.makeAll(files, { ...options.build, remedy: "rename it" }),
        startNodes({ ...options, folder, releases, screen })
      ],
      { concurrency: "unbounded" }
    )
    yield* awaitCluster(nodes)
    const { inspectPort } = options.build
    if (inspectPort !== undefined) yield* DevDebugger.announce(bundles, inspectPort)
    const hosts = DevHosts.make(bundles.flatMap(({ domains }) => domains))
    const deploy = withLocalHosts(makeDeployer(nodes, screen, inspectPort !== undefined), { hosts, nodes, screen })
    const dependencies: DevProject.Dependencies = {
      deploy,
      remove: makeRemover(nodes),
      show: screen.show,
      packageFiles: new Map()
    }
    const sources = bundles.map((bundle, at) => ({
      bundle,
      path: files[at] ?? "",
      flags: DeployBundle.flagsAt(options.build, at)
    }))
    const initial = yield* Effect.forEach(sources, (each) => DevFunctions.start(dependencies, each), { concurrency: 4 })
    const names = bundles.map(({ name }) => name)
    const millis = (yield* Clock.currentTimeMillis) - started
    yield* screen.show({ event: "ready", nodes: nodes.length, millis, dataDir: folder, urls: urls(nodes, names) })
    const { logLevel } = options
    const logs = follow(nodes, { screen, logLevel, since: started })
    const upgrade = releases === undefined
      ? []
      : [
        runUpgrade({
          entry: yield* DevEntry.prepare(session.entry),
          releases,
          running: session.version,
          screen,
          servers: nodes.map(server),
          areReplaced: () => nodes.every(({ process, ready }) => process.name !== ready.name)
        })
      ]
    return yield* Effect.raceAllFirst([
      watch(nodes, screen),
      reportExits(nodes, screen),
      logs,
      DevProject.follow(dependencies, { paths, initial, flags: options.build }),
      ...upgrade
    ])
  }))
})

const optionsOf = (flags: DevFlags, projects: ReadonlyArray<string>) =>
  Effect.gen(function*() {
    const isDebugged = flags.inspect === true || flags.inspectPort !== undefined
    const count = yield* parseInteger("--nodes", flags.nodes ?? (flags.upgrade && !isDebugged ? "3" : "1"), 1, maxNodes)
    if (isDebugged && count > 1) {
      return yield* new UsageError({ message: "--inspect: a debugger attaches to one instance, so leave out --nodes" })
    }
    const inspectPort = isDebugged
      ? yield* parseInteger("--inspect-port", flags.inspectPort ?? "9229", 1, 65_000)
      : undefined
    for (const at of inspectPort === undefined ? [] : flags.files.keys()) {
      const refused = yield* checkPort((inspectPort ?? 0) + at)
      if (refused !== undefined) return yield* new CommandError({ message: `--inspect-port: ${refused}` })
    }
    const { environment, group, markApplied, runMigrations, type } = flags
    const build = { inspectPort, type, environment, group, markApplied, runMigrations, projects, isLocal: true }
    const port = yield* parseInteger("--port", flags.port ?? "8080", 0, 65_535)
    const logLevel = NodeSettings.logLevels.find((level) => level === (flags.logLevel ?? "warn"))
    if (logLevel === undefined) {
      return yield* new UsageError({
        message: `--log-level: "${flags.logLevel}" is not one of ${NodeSettings.logLevels.join(", ")}`
      })
    }
    const { env, forget } = yield* Session
    const keys = yield* KeyOption.read(flags, env)
    yield* forget(["SHOAL_KEY"], flags.key !== undefined)
    return { count, port, isPortRequired: flags.port !== undefined, logLevel, key: keys[0], build }
  })

const parseInteger = (flag: string, text: string, min: number, max: number): Effect.Effect<number, UsageError> => {
  const value = /^\d{1,6}$/.test(text) ? Number(text) : Number.NaN
  return value >= min && value <= max
    ? Effect.succeed(value)
    : Effect.fail(new UsageError({ message: `${flag}: "${text}" is not an integer from ${min} to ${max}` }))
}

/** Creates the parent of the nodes' data directories. A temporary directory is removed when the scope closes. */
const makeDataDirectory = (given: string | undefined): Effect.Effect<string, CommandError, Scope.Scope> =>
  given === undefined
    ? Effect.acquireRelease(
      attempt(() => fs.mkdtemp(path.join(tmpdir(), "shoal-dev-")), "cannot create a temporary directory"),
      (folder) => Effect.ignore(attempt(() => Directory.remove(folder), "not removed"))
    )
    : Effect.as(attempt(() => DataDirectory.make(path.resolve(given)), `--data-dir ${given}`), path.resolve(given))

const attempt = <A>(run: () => Promise<A>, what: string): Effect.Effect<A, CommandError> =>
  Effect.tryPromise({
    try: run,
    catch: (cause) => new CommandError({ message: `${what}: ${SystemError.messageOf(cause)}` })
  })

/** Creates an empty release source directory, discarding anything left by an earlier run. */
const makeReleaseDirectory = (folder: string): Effect.Effect<string, CommandError> => {
  const releases = path.join(folder, "releases")
  return Effect.as(
    attempt(
      () => fs.rm(releases, { recursive: true, force: true }).then(() => DataDirectory.make(releases)),
      "cannot create the releases directory"
    ),
    releases
  )
}

/** Runs the upgrade demo and then keeps the cluster running. */
const runUpgrade = (options: DevUpgrade.Options): Effect.Effect<never, CommandError> =>
  Effect.andThen(DevUpgrade.run(options), Effect.never)

interface StartOptions {
  /** The directory that nodes check for new releases. */
  readonly releases: string | undefined
  readonly count: number
  readonly port: number
  /** Whether the user passed --port. If so, a port that is in use is an error. Otherwise, a free port is chosen. */
  readonly isPortRequired: boolean
  readonly logLevel: string
  readonly key: ClusterKey | undefined
  readonly folder: string
  readonly screen: DevScreen.DevScreen
}

/** Starts the first node, then starts the remaining nodes concurrently. They use the first node as their seed. */
const startNodes = (options: StartOptions) =>
  Effect.gen(function*() {
    const session = yield* Session
    const { releases } = options
    const entry = yield* DevEntry.prepare(session.entry)
    const ports = yield* httpPorts(options)
    const processes: Array<DevProcess.DevProcess> = []
    yield* Effect.addFinalizer(() => stopAll(processes, options.screen))
    const start = (index: number, join: ReadonlyArray<string>) =>
      Effect.gen(function*() {
        const name = nodeName(index)
        const settings = {
          name,
          bind: "127.0.0.1:0",
          http: `127.0.0.1:${ports[index] ?? 0}`,
          rpc: "127.0.0.1:0",
          data: "127.0.0.1:0",
          "data-dir": path.join(options.folder, name),
          profile: "local",
          linger: "200ms",
          "log-level": options.logLevel,
          ...(releases === undefined ? {} : DevUpgrade.settings(releases))
        }
        const args = [
          ...Object.entries(settings).flatMap(([flag, value]) => [`--${flag}`, value]),
          ...join.flatMap((seed) => ["--join", seed])
        ]
        const process = yield* Effect.uninterruptible(Effect.tap(
          DevProcess.start({
            name,
            entry,
            args,
            env: environment(session.env, options.key),
            onReplaced: (change) => options.screen.show({ event: "replaced", ...change })
          }),
          (process) => Effect.sync(() => processes.push(process))
        ))
        const ready = yield* Effect.timeoutOrElse(process.ready, {
          duration: startTimeout,
          orElse: () => Effect.fail(new CommandError({ message: `${name} was not ready after 30 s` }))
        })
        yield* options.screen.show({
          event: "started",
          name,
          pid: process.pid,
          http: ready.http,
          gossip: ready.gossip
        })
        return { process, ready }
      })
    const first = yield* start(0, [])
    const others = Array.from({ length: options.count - 1 }, (_, index) => start(index + 1, [first.ready.gossip]))
    return [first, ...(yield* Effect.all(others, { concurrency: "unbounded" }))]
  })

/** Builds a node's environment. Inherited SHOAL_* variables are dropped because they would give every node the same
 * settings. The cluster key is passed as a variable to keep it out of process lists. */
const environment = (env: Readonly<Record<string, string | undefined>>, key: ClusterKey | undefined) => ({
  ...Object.fromEntries(Object.entries(env).filter(([name]) => !name.startsWith("SHOAL_"))),
  SHOAL_DEV: "1", // A reload does not wait to see whether the new version keeps running.
  ...(key === undefined ? {} : { SHOAL_KEY: format(key) })
})

const httpPorts = ({ count, isPortRequired, port }: StartOptions): Effect.Effect<ReadonlyArray<number>, CommandError> =>
  Effect.gen(function*() {
    const wanted = Array.from({ length: count }, (_, index) => port === 0 ? 0 : port + index)
    const refused = yield* Effect.forEach(wanted, checkPort)
    if (isPortRequired && refused[0] !== undefined) return yield* new CommandError({ message: `--port: ${refused[0]}` })
    return wanted.map((candidate, index) => refused[index] === undefined ? candidate : 0)
  })

/** Returns an error message if the port cannot be bound. */
const checkPort = (port: number): Effect.Effect<string | undefined> =>
  port > 65_535 ? Effect.succeed("the port is out of range") : Effect.callback((resume) => {
    const host = "127.0.0.1"
    const server = createServer()
    server.once("error", (error) => {
      const why = SystemError.explainListen(SystemError.codeOf(error), { host, port })
      resume(Effect.succeed(why ?? `${host}:${port} is in use`))
    })
    server.listen({ port, host }, () => server.close(() => resume(Effect.undefined)))
  })

const stopAll = (processes: ReadonlyArray<DevProcess.DevProcess>, screen: DevScreen.DevScreen): Effect.Effect<void> =>
  Effect.gen(function*() {
    const running = processes.filter((process) => process.isRunning())
    if (running.length === 0) return
    yield* screen.close
    yield* screen.show({ event: "leaving", nodes: running.length })
    const killed = yield* Effect.forEach(running, (process) => process.stop, { concurrency: "unbounded" })
    yield* screen.show({ event: "left", killed: running.filter((_, index) => killed[index]).map(({ name }) => name) })
  })

const server = (node: Node): URL =>
  new URL(node.ready.http.startsWith("http") ? node.ready.http : `http://${node.ready.http}`)

/** Waits until all nodes see each other and agree on a master. */
const awaitCluster = (nodes: ReadonlyArray<Node>): Effect.Effect<void, CommandError> =>
  Effect.gen(function*() {
    const statuses = yield* Effect.forEach(nodes, (node) => status(server(node)), { concurrency: "unbounded" })
    const masters = new Set(statuses.map((value) => value.reign?.master ?? undefined))
    const complete = statuses.every((value) => value.members.alive >= nodes.length)
    return complete && masters.size === 1 && !masters.has(undefined)
  }).pipe(
    Effect.orElseSucceed(() => false),
    Effect.repeat({ until: (done) => done, schedule: Schedule.spaced("50 millis") }),
    Effect.asVoid,
    Effect.timeoutOrElse({
      duration: formationTimeout,
      orElse: () =>
        Effect.fail(new CommandError({ message: "the nodes started but did not form a cluster within 15 s" }))
    })
  )

const status = (server: URL) =>
  AdminClient.call(server, "GET /system/status", { reads: Report.Status, timeout: "1 second" })

/** Deploys through the first running node, retrying transient failures. */
const makeDeployer = (nodes: ReadonlyArray<Node>, screen: DevScreen.DevScreen, isDebugged: boolean) => {
  const shown = new Map<string, string>()
  const provideSecrets = DevSecrets.make()
  const deploy = Effect.fnUntraced(function*(bundle: DeployBundle.Bundle) {
    const node = nodes.find(({ process }) => process.isRunning())
    if (node === undefined) return yield* new CommandError({ message: "all nodes have exited" })

    const { name } = bundle
    const { env, secrets, ...origins } = yield* DevVariables.resolve(bundle)
    const text = VariableReport.describe(origins).join("\n")
    if (text !== (shown.get(name) ?? "")) yield* screen.show({ event: "variables", name, ...origins })
    shown.set(name, text)

    yield* provideSecrets(server(node), name, secrets)
    const request = isDebugged ? DevDebugger.adapt(bundle) : { bundle, limits: {} }
    return (yield* Deploy.send(server(node), { name, env, omitOutput: true, startEmpty: true, ...request })).deployed
  })
  return (bundle: DeployBundle.Bundle) =>
    Effect.retry(deploy(bundle), { while: isTransient, schedule: Schedule.spaced("200 millis"), times: 50 })
}

/** Also serves each of a function's domains at a local address, which is shown when it is new. */
const withLocalHosts = (
  deploy: DevFunctions.Dependencies["deploy"],
  { hosts, nodes, screen }: {
    readonly hosts: DevHosts.DevHosts
    readonly nodes: ReadonlyArray<Node>
    readonly screen: DevScreen.DevScreen
  }
): DevFunctions.Dependencies["deploy"] => {
  const owners = new Map<string, string>()
  return Effect.fnUntraced(function*(bundle) {
    const { domains, name } = bundle
    const aliases = hosts(domains)
    const deployed = yield* deploy({
      ...bundle,
      domains: [...new Set([...domains, ...aliases.map(({ local }) => local)])]
    })

    const node = nodes.find(({ process }) => process.isRunning())
    for (const { domain, local } of aliases) {
      const url = node && Domains.urlOf(server(node), local)
      if (url === undefined || owners.get(url) === name) continue
      owners.set(url, name)
      yield* screen.show({ event: "address", name, domain, url })
    }
    return deployed
  })
}

const makeRemover = (nodes: ReadonlyArray<Node>) => (functionName: string) =>
  Effect.forEach(
    nodes.filter(({ process }) => process.isRunning()).slice(0, 1),
    (node) => AdminClient.perform(server(node), "DELETE /system/functions", { payload: { functionName } })
  )

const isTransient = ({ reason, retryable }: CommandError): boolean => retryable === true || reason === "unreachable"

/** Returns an example URL for each function, spread across the nodes. */
const urls = (nodes: ReadonlyArray<Node>, names: ReadonlyArray<string>): ReadonlyArray<string> =>
  names.flatMap((name, index) => {
    const node = nodes[index % nodes.length]
    return node === undefined ? [] : [new URL(`/function/${name}`, server(node)).href]
  })

/** Polls the cluster and updates the screen until interrupted. */
const watch = (nodes: ReadonlyArray<Node>, screen: DevScreen.DevScreen): Effect.Effect<never> =>
  Effect.forever(Effect.gen(function*() {
    const snapshot = yield* fetchSnapshot(nodes.filter((node) => node.process.isRunning()))
    yield* screen.update(
      snapshot,
      nodes.map(({ process, ready }) => ({
        name: process.name,
        pid: process.pid,
        http: ready.http,
        running: process.isRunning()
      }))
    )
    yield* Effect.sleep(pollInterval)
  }))

/** Fetches a snapshot from the first node that responds in time. */
const fetchSnapshot = (nodes: ReadonlyArray<Node>): Effect.Effect<DevView.Snapshot | undefined> =>
  Effect.gen(function*() {
    for (const node of nodes) {
      const [url, timeout] = [server(node), "1 second"] as const
      const seen = yield* Effect.result(
        Effect.all(
          {
            members: AdminClient.call(url, "GET /system/members", { reads: Report.Members, timeout }),
            status: status(url),
            functions: AdminClient.call(url, "GET /system/functions", { reads: Report.Functions, timeout })
          },
          { concurrency: "unbounded" }
        )
      )
      if (Result.isFailure(seen)) continue
      const release = seen.success.status.releases === true
        ? yield* Effect.option(AdminClient.call(url, "GET /system/release", { reads: Schemas.ReleaseStatus, timeout }))
        : Option.none()
      return { ...seen.success, release: Option.getOrUndefined(release)?.release ?? undefined }
    }
    return undefined
  })

/** Streams function output and node logs to the screen. */
const follow = (
  nodes: ReadonlyArray<Node>,
  { logLevel, screen, since }: {
    readonly screen: DevScreen.DevScreen
    readonly logLevel: string
    /** The start time, used to skip logs that an earlier run left in the data directory. */
    readonly since: number
  }
): Effect.Effect<never> => {
  const rank = (level: string) => NodeSettings.logLevels.findIndex((known) => known === level)
  const last = { at: since, problem: "" }
  const once = Effect.suspend(() => {
    const node = nodes.find(({ process }) => process.isRunning())
    return node === undefined ? Effect.void : LogStream.read({
      server: server(node),
      query: { follow: true, since: Since.format(last.at) },
      onMove: () => Effect.void,
      onEvent: (event) => {
        const entry = DevView.fromLog(event)
        return entry.event === "log" && rank(entry.level) < rank(logLevel) ? Effect.void : screen.show(entry)
      }
    })
  })
  return Effect.forever(Effect.gen(function*() {
    const ended = yield* Effect.result(once)
    last.at = yield* Clock.currentTimeMillis
    const problem = Result.isFailure(ended) ? ended.failure.message : ""
    if (problem !== "" && problem !== last.problem) {
      yield* screen.show({ event: "log", node: "-", level: "warn", message: problem, fields: {} })
    }
    last.problem = problem
    yield* Effect.sleep(pollInterval)
  }))
}

/** Reports each node's exit, and fails once all have exited. */
const reportExits = (nodes: ReadonlyArray<Node>, screen: DevScreen.DevScreen): Effect.Effect<never, CommandError> =>
  Effect.forEach(nodes, ({ process }) =>
    Effect.flatMap(process.ended, (how) =>
      screen.show({
        event: "ended",
        name: process.name,
        pid: process.pid,
        how: DevProcess.describeExit(how),
        expected: how.code === 0,
        lines: process.lines()
      })), { concurrency: "unbounded", discard: true }).pipe(
      Effect.andThen(Effect.fail(new CommandError({ message: "all nodes have exited" })))
    )
