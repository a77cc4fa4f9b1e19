/** The command tree. Every command is loaded when it runs, so that a client command starts fast.
 *
 * Boundary: declares names, flags and help; what a command does is in the file it names. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { settings } from "../config/NodeSettings.ts"
import { Argument, Command, Flag, run as runCommand, type RunOptions, text, texts, toggle } from "./Cli.ts"
import { authorized } from "./Credentials.ts"
import * as KeyOption from "./KeyOption.ts"

const lazily = <M, A, E, R>(
  load: () => Promise<M>,
  use: (module: M) => Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> => Effect.flatMap(Effect.promise(load), use)

interface Asking {
  readonly server: string | undefined
}

/** With the functions that there are, where another one was named. */
const explained = <A, E, R>(flags: Asking, command: Effect.Effect<A, E, R>) =>
  Effect.catch(
    command,
    (error) => lazily(() => import("./KnownNames.ts"), (_) => Effect.flatMap(_.explain(error, flags), Effect.fail))
  )

/** A command that asks a node, with the token of the key it was given. */
const asClient = <M, A, E, R>(
  flags: KeyOption.Flags & Asking,
  load: () => Promise<M>,
  use: (module: M) => Effect.Effect<A, E, R>
) => authorized(flags, explained(flags, lazily(load, use)))

const client = {
  server: text({
    flag: "server",
    metavar: "URL",
    description: "HTTP address of a node",
    default: "http://127.0.0.1:8080",
    env: "SHOAL_SERVER"
  }),
  key: text(KeyOption.key),
  keyFile: text(KeyOption.keyFile),
  json: toggle("json", "Print JSON")
}

const config = text({
  flag: "config",
  metavar: "FILE",
  description: "JSON file with any of these settings; flags and variables override it",
  env: "SHOAL_CONFIG"
})

/** `UpArguments` reads the same ones. */
export const upFlags = {
  name: text(settings.name),
  bind: text(settings.bind),
  advertise: text(settings.advertise),
  join: texts(settings.join),
  http: text(settings.http),
  adminAuth: text(settings.adminAuth),
  keepAlive: text(settings.keepAlive),
  fastHttp: text(settings.fastHttp),
  trustProxy: texts(settings.trustProxy),
  rpc: text(settings.rpc),
  data: text(settings.data),
  datagramSize: text(settings.datagramSize),
  dataDir: text(settings.dataDir),
  profile: text(settings.profile),
  tag: texts(settings.tag),
  release: text(settings.release),
  label: text(settings.label),
  key: text(KeyOption.key),
  keyFile: text(KeyOption.keyFile),
  membersFile: text(settings.membersFile),
  linger: text(settings.linger),
  on: texts(settings.on),
  eventHandler: texts(settings.eventHandler),
  handlerTimeout: text(settings.handlerTimeout),
  releases: text(settings.releases),
  releasePolicy: text(settings.releasePolicy),
  releaseKey: text(settings.releaseKey),
  releaseShares: text(settings.releaseShares),
  releaseHold: text(settings.releaseHold),
  releaseCalls: text(settings.releaseCalls),
  releaseDeadline: text(settings.releaseDeadline),
  infrastructure: text(settings.infrastructure),
  logLevel: text(settings.logLevel),
  config,
  json: toggle("json", "Print JSON, one object per line"),
  dieWithParent: Flag.withHidden(toggle("die-with-parent", "Leave when stdin closes"))
}

const up = Command.make("up", upFlags, (flags) => lazily(() => import("./commands/Up.ts"), ({ up }) => up(flags))).pipe(
  Command.withDescription("Start a node"),
  Command.withExamples([
    { command: "shoal up", description: "First node of a cluster" },
    {
      command: "shoal up --bind 127.0.0.1:7947 --http 127.0.0.1:8081 --join 127.0.0.1:7946",
      description: "Second node on the same machine"
    }
  ])
)

const agent = Command.make("agent", {
  name: text(settings.name),
  bind: text(settings.bind),
  advertise: text(settings.advertise),
  join: texts(settings.join),
  datagramSize: text(settings.datagramSize),
  profile: text(settings.profile),
  tag: texts(settings.tag),
  release: text(settings.release),
  label: text(settings.label),
  key: text(KeyOption.key),
  keyFile: text(KeyOption.keyFile),
  dataDir: text({
    ...settings.dataDir,
    description: "Folder that keeps members and keys between runs",
    default: "none"
  }),
  membersFile: text(settings.membersFile),
  on: texts(settings.on),
  eventHandler: texts(settings.eventHandler),
  handlerTimeout: text(settings.handlerTimeout),
  logLevel: text(settings.logLevel),
  config,
  json: toggle("json", "Print JSON, one object per line")
}, (flags) => lazily(() => import("./commands/Agent.ts"), (_) => _.agent(flags))).pipe(
  Command.withDescription("Run a membership-only node, which prints changes and can maintain a members file"),
  Command.withExamples([
    { command: "shoal agent --bind 127.0.0.1:0 --name watcher --join 127.0.0.1:7946 --members-file members.json" }
  ])
)

const members = Command.make(
  "members",
  client,
  (flags) => asClient(flags, () => import("./commands/Inspect.ts"), (_) => _.members(flags))
)
  .pipe(
    Command.withDescription("List the members of the cluster")
  )

const status = Command.make(
  "status",
  client,
  (flags) => asClient(flags, () => import("./commands/Inspect.ts"), (_) => _.status(flags))
)
  .pipe(
    Command.withDescription("Show the state of the cluster as one node sees it")
  )

const functions = Command.make(
  "functions",
  client,
  (flags) => asClient(flags, () => import("./commands/Inspect.ts"), (_) => _.functions(flags))
).pipe(Command.withDescription("List the deployed functions"))

const doctor = Command.make(
  "doctor",
  client,
  (flags) => asClient(flags, () => import("./commands/Doctor.ts"), (_) => _.doctor(flags))
).pipe(
  Command.withDescription("Examine a running node and its surroundings, and say what to do about what is wrong")
)

const ui = Command.make("ui", {
  noOpen: toggle("no-open", "Only print the address and the token"),
  ...client
}, (flags) => asClient(flags, () => import("./commands/Ui.ts"), (_) => _.ui(flags))).pipe(
  Command.withDescription("Open the page of a node in a browser, and print the token for it")
)

const deploy = Command.make("deploy", {
  paths: Argument.String("path").pipe(
    Argument.withDescription("A .ts or .js file, or a folder with one as its entry; each becomes a function"),
    Argument.atLeast(1)
  ),
  name: text({ flag: "name", metavar: "NAME", description: "Name of the function", default: "name of the file" }),
  env: texts({ flag: "env", metavar: "NAME=VALUE", description: "Environment variable for the function; repeatable" }),
  timeout: text({
    flag: "timeout",
    metavar: "DURATION",
    description: "Time limit of a call, such as 500ms",
    default: "30s"
  }),
  memory: text({ flag: "memory", metavar: "MIB", description: "Memory limit of an instance, in MiB", default: "128" }),
  concurrency: text({
    flag: "concurrency",
    metavar: "N",
    description: "Concurrent calls per instance",
    default: "100"
  }),
  instances: text({ flag: "instances", metavar: "N", description: "Instances per node", default: "4" }),
  body: text({
    flag: "body",
    metavar: "SIZE",
    description: "Size limit of a request body, such as 10MiB",
    default: "6MiB"
  }),
  idle: text({
    flag: "idle",
    metavar: "DURATION",
    description: "Stop an instance without calls after this time",
    default: "5m"
  }),
  envFile: texts({
    flag: "env-file",
    metavar: "FILE",
    description: "File with variables, NAME=VALUE per line; repeatable"
  }),
  external: texts({
    flag: "external",
    metavar: "PACKAGE",
    description: "Package to leave out of the bundle; deployed as a folder if it is installed; repeatable"
  }),
  share: text({
    flag: "share",
    metavar: "SHARE",
    description: "Begin with this share of the calls, such as 10%, or with several one after another: 10%,50%",
    default: "all calls at once"
  }),
  hold: text({ flag: "hold", metavar: "DURATION", description: "Least time on each share", default: "1m" }),
  calls: text({
    flag: "calls",
    metavar: "N",
    description: "Least number of calls to judge a share by",
    default: "100"
  }),
  byHand: toggle("by-hand", "Wait for `shoal rollout NAME promote` on each share"),
  deadline: text({
    flag: "deadline",
    metavar: "DURATION",
    description: "Return to the former version when not promoted by then",
    default: "1h, 24h with --by-hand"
  }),
  ...client
}, (flags) => asClient(flags, () => import("./commands/Deploy.ts"), (_) => _.deploy(flags))).pipe(
  Command.withDescription("Deploy functions, after trying whether they start"),
  Command.withExamples([
    { command: "shoal deploy hello.ts", description: "Serves /function/hello on every node" },
    { command: "shoal deploy hello.ts --share 10%", description: "Gives it more calls while it does well" }
  ])
)

const functionName = Argument.String("name").pipe(Argument.withDescription("Name of the function"))

const versions = Command.make(
  "versions",
  { name: functionName, ...client },
  (flags) => asClient(flags, () => import("./commands/Versions.ts"), (_) => _.versions(flags))
).pipe(Command.withDescription("List the versions of a function, and what uses them"))

const rollout = Command.make("rollout", {
  name: functionName,
  action: Argument.String("action").pipe(
    Argument.withDescription("status, promote, pause, resume or abort; status by default"),
    Argument.optional,
    Argument.map(Option.getOrUndefined)
  ),
  share: text({
    flag: "share",
    metavar: "SHARE",
    description: "Share of the calls to promote to",
    default: "the next one"
  }),
  ...client
}, (flags) => asClient(flags, () => import("./commands/Rollout.ts"), (_) => _.rollout(flags))).pipe(
  Command.withDescription("Show or change how a version takes over the calls of a function"),
  Command.withExamples([{ command: "shoal rollout hello promote" }])
)

const release = Command.make("release", {
  action: Argument.String("action").pipe(
    Argument.withDescription("status, apply, promote, pause, resume, abort, retry or finalize; status by default"),
    Argument.optional,
    Argument.map(Option.getOrUndefined)
  ),
  version: Argument.String("version").pipe(
    Argument.withDescription("Version to apply, the one that was found by default"),
    Argument.optional,
    Argument.map(Option.getOrUndefined)
  ),
  follow: Flag.withAlias(toggle("follow", "Print each step until the release is over"), "f"),
  ...client
}, (flags) => asClient(flags, () => import("./commands/Upgrade.ts"), (_) => _.release(flags))).pipe(
  Command.withDescription("Show or change how the cluster replaces its own program by a higher version"),
  Command.withExamples([{ command: "shoal release status -f" }, { command: "shoal release apply" }])
)

const rollback = Command.make("rollback", {
  name: functionName,
  to: text({
    flag: "to",
    metavar: "VERSION",
    description: "Version to return to, or its first digits, from `shoal versions`",
    default: "the one before"
  }),
  ...client
}, (flags) => asClient(flags, () => import("./commands/Versions.ts"), (_) => _.rollback(flags))).pipe(
  Command.withDescription("Return a function to an earlier version, with its files, limits and environment"),
  Command.withExamples([{ command: "shoal rollback hello" }])
)

const remove = Command.make("remove", {
  name: Argument.String("name").pipe(Argument.withDescription("Name of the function, or NAME@VERSION")),
  ...client
}, (flags) => asClient(flags, () => import("./commands/Deploy.ts"), (_) => _.remove(flags))).pipe(
  Command.withDescription("Remove a function, or erase one of its versions")
)

const archive = {
  file: Argument.String("file").pipe(Argument.withDescription("Path of the backup, a tar archive")),
  allowMissing: toggle("allow-missing", "Skip versions whose code or assets are lost")
}

const backup = Command.make(
  "backup",
  { ...archive, ...client },
  (flags) => asClient(flags, () => import("./commands/Backup.ts"), (_) => _.backup(flags))
).pipe(Command.withDescription("Save all functions to a file, with their versions, assets and secrets"))

const restore = Command.make("restore", {
  ...archive,
  names: Argument.String("name").pipe(Argument.variadic(), Argument.withDescription("Restore only these functions")),
  overwrite: toggle("overwrite", "Switch existing functions to the versions in the backup"),
  dryRun: toggle("dry-run", "Verify the backup and show what would change"),
  ...client
}, (flags) => asClient(flags, () => import("./commands/Restore.ts"), (_) => _.restore(flags))).pipe(
  Command.withDescription("Load functions from a backup into a new or running cluster"),
  Command.withExamples([{ command: "shoal restore shoal.tar hello", description: "Brings back one function" }])
)

const invoke = Command.make("invoke", {
  name: Argument.String("name").pipe(Argument.withDescription("NAME, NAME:ALIAS or NAME@VERSION")),
  data: Flag.withAlias(
    text({
      flag: "data",
      metavar: "TEXT",
      description: "Request body; @FILE sends a file, @- what comes from stdin; makes the call a POST"
    }),
    "d"
  ),
  path: text({
    flag: "path",
    metavar: "PATH",
    description: "Path and query after the name of the function",
    default: "/"
  }),
  method: Flag.withAlias(
    text({ flag: "method", metavar: "METHOD", description: "HTTP method", default: "GET, or POST with --data" }),
    "X"
  ),
  header: Flag.withAlias(
    texts({ flag: "header", metavar: "HEADER", description: "Request header, 'NAME: VALUE'; repeatable" }),
    "H"
  ),
  ...client
}, (flags) => explained(flags, lazily(() => import("./commands/Invoke.ts"), (_) => _.invoke(flags)))).pipe(
  Command.withDescription("Call a function and print its response"),
  Command.withExamples([
    { command: "shoal invoke hello --data '{\"name\":\"Ada\"}'" },
    { command: "shoal invoke resize --data @photo.jpg > small.jpg" }
  ])
)

const logs = Command.make("logs", {
  name: Argument.String("name").pipe(
    Argument.withDescription("Name of a function; without it all functions, and the nodes themselves"),
    Argument.optional,
    Argument.map(Option.getOrUndefined)
  ),
  follow: Flag.withAlias(toggle("follow", "Continue with new lines until Ctrl-C"), "f"),
  level: text({ flag: "level", metavar: "LEVEL", description: "Minimum level: trace, debug, info, warn, error" }),
  call: text({ flag: "call", metavar: "ID", description: "Only the lines of one call, by its X-Call-Id" }),
  since: text({
    flag: "since",
    metavar: "TIME",
    description: "Only lines from 10m ago, or from 2026-01-31T12:00:00Z on"
  }),
  tail: text({ flag: "tail", metavar: "N", description: "Begin with the last N lines", default: "all that are kept" }),
  ...client
}, (flags) => asClient(flags, () => import("./commands/Logs.ts"), (_) => _.logs(flags))).pipe(
  Command.withDescription("Show what functions write, across all nodes"),
  Command.withExamples([{ command: "shoal logs hello -f" }])
)

const leave = Command.make(
  "leave",
  client,
  (flags) => asClient(flags, () => import("./commands/Deploy.ts"), (_) => _.leave(flags))
).pipe(
  Command.withDescription("Make a node leave the cluster and exit")
)

const forget = Command.make("forget", {
  name: Argument.String("name").pipe(Argument.withDescription("Name of the failed member, from `shoal members`")),
  ...client
}, (flags) => asClient(flags, () => import("./commands/Forget.ts"), (_) => _.forget(flags))).pipe(
  Command.withDescription("Treat a failed member as one that left, since it will not return"),
  Command.withExamples([{ command: "shoal forget n3" }])
)

const handover = Command.make("handover", {
  to: text({ flag: "to", metavar: "NODE", description: "Member that becomes master" }),
  ...client
}, (flags) => asClient(flags, () => import("./commands/Handover.ts"), (_) => _.handover(flags))).pipe(
  Command.withDescription("Move the master role to another member, without interrupting calls"),
  Command.withExamples([{ command: "shoal handover --to n2" }])
)

const keyGenerate = Command.make("generate", {
  bits: text({ flag: "bits", metavar: "128|192|256", description: "Length of the key", default: "256" }),
  out: text({ flag: "out", metavar: "FILE", description: "Write the key to a new file instead of stdout" })
}, (flags) => lazily(() => import("./commands/Key.ts"), (_) => _.generate(flags))).pipe(
  Command.withDescription("Generate a key"),
  Command.withExamples([{ command: "shoal key generate --out cluster.key" }])
)

const keyToken = Command.make(
  "token",
  client,
  (flags) => asClient(flags, () => import("./commands/Key.ts"), (_) => _.token(flags))
).pipe(Command.withDescription("Print a bearer token for the admin API, for curl and other clients"))

const keyList = Command.make(
  "list",
  client,
  (flags) => asClient(flags, () => import("./commands/Key.ts"), (_) => _.list(flags))
).pipe(Command.withDescription("List the installed keys, and how many members use each"))

const keyInstall = Command.make("install", {
  newKey: Argument.String("key").pipe(
    Argument.withDescription("New key; --from FILE keeps it out of process lists"),
    Argument.optional,
    Argument.map(Option.getOrUndefined)
  ),
  from: text({ flag: "from", metavar: "FILE", description: "File that holds the new key" }),
  ...client
}, (flags) => asClient(flags, () => import("./commands/Key.ts"), (_) => _.install(flags))).pipe(
  Command.withDescription("Install a key on all members, so that they can decrypt with it")
)

const keyStep = {
  id: Argument.String("id").pipe(Argument.withDescription("Fingerprint of the key, from `shoal key list`")),
  force: toggle("force", "Proceed even if it cuts off members that are not ready"),
  ...client
}

const keyUse = Command.make(
  "use",
  keyStep,
  (flags) => asClient(flags, () => import("./commands/Key.ts"), (_) => _.use(flags))
).pipe(Command.withDescription("Make all members encrypt with an installed key"))

const keyRemove = Command.make(
  "remove",
  keyStep,
  (flags) => asClient(flags, () => import("./commands/Key.ts"), (_) => _.remove(flags))
).pipe(Command.withDescription("Remove a key from all members, and close connections that use it"))

const key = Command.make("key").pipe(
  Command.withDescription("Generate and rotate the keys of the cluster"),
  Command.withSubcommands([keyGenerate, keyToken, keyList, keyInstall, keyUse, keyRemove])
)

const dev = Command.make("dev", {
  files: Argument.String("files").pipe(
    Argument.variadic(),
    Argument.withDescription("Functions to deploy, now and whenever they are saved")
  ),
  nodes: text({ flag: "nodes", metavar: "N", description: "Number of nodes, 1 to 32", default: "3" }),
  port: text({
    flag: "port",
    metavar: "PORT",
    description: "HTTP port of the first node; the others use the next ones, 0 picks free ports",
    default: "8080"
  }),
  dataDir: text({
    flag: "data-dir",
    metavar: "DIR",
    description: "Folder for the data of the nodes, kept at the end",
    default: "a temporary one"
  }),
  logLevel: text({
    ...settings.logLevel,
    description: "Minimum level of the log lines shown: trace, debug, info, warn, error, none",
    default: "warn"
  }),
  upgrade: toggle("upgrade", "Show how the cluster replaces its own program by a higher version, and count lost calls"),
  key: text(KeyOption.key),
  keyFile: text(KeyOption.keyFile),
  json: toggle("json", "Print JSON, one object per line")
}, (flags) => lazily(() => import("./dev/Dev.ts"), ({ dev }) => dev(flags))).pipe(
  Command.withDescription("Run a local cluster, and deploy functions whenever they are saved"),
  Command.withExamples([{ command: "shoal dev --nodes 5 hello.ts" }, { command: "shoal dev --upgrade" }])
)

const simulate = Command.make("simulate", {
  scenario: text({ flag: "scenario", metavar: "NAME", description: "Scenario to run, from --list", default: "crash" }),
  nodes: text({ flag: "nodes", metavar: "N", description: "Number of members, 2 to 20000", default: "the scenario's" }),
  seed: text({ flag: "seed", metavar: "S", description: "Seed of the first run; later runs count up", default: "1" }),
  runs: text({ flag: "runs", metavar: "R", description: "Number of runs", default: "1" }),
  profile: text({
    flag: "profile",
    metavar: "NAME",
    description: "Timing of failure detection: lan, wan or local",
    default: "lan"
  }),
  settings: text({
    flag: "settings",
    metavar: "NAME",
    description: "Protocol: shoal, or lifeguard or swim without its extensions",
    default: "shoal"
  }),
  loss: text({ flag: "loss", metavar: "SHARE", description: "Share of datagrams to lose, such as 0.2 or 20%" }),
  duration: text({ flag: "duration", metavar: "DURATION", description: "Duration for the scenario, see --list" }),
  count: text({ flag: "count", metavar: "N", description: "Count for the scenario, see --list" }),
  set: texts({ flag: "set", metavar: "NAME=VALUE", description: "Protocol setting; repeatable" }),
  plan: text({ flag: "plan", metavar: "FILE", description: "JSON file with a plan to run, such as one from --save" }),
  plot: text({ flag: "plot", metavar: "FILE", description: "Write a plot to this .svg or .html file" }),
  save: text({ flag: "save", metavar: "DIR", description: "Folder for the minimized plan of a failing seed" }),
  bytes: toggle("bytes", "Encode and decode every datagram"),
  fast: toggle("fast", "Skip the invariants, and stop when all views agree"),
  list: toggle("list", "List the scenarios"),
  json: toggle("json", "Print JSON")
}, (flags) => lazily(() => import("./commands/Simulate.ts"), ({ simulate }) => simulate(flags))).pipe(
  Command.withDescription("Simulate members in virtual time, and report how fast they learn of changes"),
  Command.withExamples([
    { command: "shoal simulate --nodes 100 --runs 100" },
    { command: "shoal simulate --scenario steady --nodes 100 --loss 20% --duration 10m" }
  ])
)

const command = Command.make("shoal").pipe(
  Command.withDescription("Run functions on a cluster of your own machines, without a database or containers"),
  Command.withSubcommands([
    up,
    agent,
    dev,
    members,
    status,
    functions,
    ui,
    doctor,
    deploy,
    versions,
    rollout,
    rollback,
    release,
    remove,
    backup,
    restore,
    invoke,
    logs,
    leave,
    forget,
    handover,
    key,
    simulate
  ])
)

/** Parses the arguments and runs the command they name. */
export const run = (options: RunOptions) => runCommand(command, options)
