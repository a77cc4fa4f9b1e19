/** Flags and help for the commands that deploy, call and manage functions. */
import * as Effect from "effect/Effect"
import { usage } from "../Failure.ts"
import * as OptionFlags from "../options/OptionFlags.ts"
import { Argument, Command, Flag, optionalArgument, text, texts, toggle } from "../parser/Cli.ts"
import { client, loadAndRun, migrationFlags, runAnonymous, runClient } from "./Shared.ts"

const project = text({ flag: "project", metavar: "NAME", description: "Select the functions of this project" })
const environment = text({
  flag: "environment",
  metavar: "NAME",
  description: "Select an environment of the project"
})
const ofProject = {
  project,
  environment,
  preview: text({
    flag: "preview",
    metavar: "NAME",
    description: "Select a preview of --project, or of the project in this directory"
  })
}

const loadProjects = () => import("../commands/Projects.ts")

export const projects = Command.make(
  "projects",
  { name: optionalArgument("name", "List the revisions of this project"), environment, ...client },
  ({ name, ...flags }) =>
    runClient(flags, loadProjects, (_) => name === undefined ? _.list(flags) : _.history(flags, name))
).pipe(
  Command.withDescription("List the projects and their copies, or one project's revisions")
)

export const functions = Command.make(
  "functions",
  {
    name: optionalArgument("name", "Show the instances, last hour and last calls of this function"),
    sort: text({
      flag: "sort",
      metavar: "ORDER",
      description: "List by name, or with the highest first by health, calls, errors, abandoned, latency or memory",
      default: "name"
    }),
    filter: text({
      flag: "filter",
      metavar: "TEXT",
      description: "List the functions whose name contains this text, or that are failing, degraded or slow"
    }),
    ...ofProject,
    ...client
  },
  (flags) => runClient(flags, () => import("../commands/Functions.ts"), (_) => _.functions(flags))
).pipe(
  Command.withDescription("List the deployed functions with their recent calls, or show one function"),
  Command.withExamples([{ command: "shoal functions --sort latency" }, { command: "shoal functions --filter failing" }])
)

export const envFlags = {
  env: texts({
    flag: "env",
    metavar: "NAME=VALUE",
    description: "Environment variable for the function; NAME alone copies it from this shell; repeatable"
  }),
  envFile: texts({
    flag: "env-file",
    metavar: "FILE",
    description: "Env file with one NAME=VALUE per line; repeatable"
  })
}

export const deploy = Command.make(
  "deploy",
  {
    paths: Argument.String("path").pipe(
      Argument.withDescription(
        "A .ts or .js file, a built app or a static site for each function, or the directory of a shoal.json; " +
          "by default, this directory if it has a function.json or a shoal.json"
      ),
      Argument.variadic()
    ),
    name: text({ flag: "name", metavar: "NAME", description: "Function name", default: "from the path" }),
    runtime: text({
      flag: "runtime",
      metavar: "KIND",
      description: "How to run the function: worker, process or static",
      default: "detected"
    }),
    type: text({
      flag: "type",
      metavar: "TYPE",
      description: "Handler type, such as fetch, node, vercel or lambda",
      default: "detected"
    }),
    environment: text({
      flag: "environment",
      metavar: "NAME",
      description: "Use one of the environments in function.json, such as staging"
    }),
    spa: toggle("spa", "Serve index.html when a static site has no matching page"),
    startScript: toggle(
      "start-script",
      "Run the project's start script or Procfile, even if the live version does not"
    ),
    acceptRoute: texts({
      flag: "accept-route",
      metavar: "ROUTE",
      description: "Allow a route to fail to load; takes its file, its path or `all`"
    }),
    dryRun: toggle("dry-run", "Show the plan and the files to upload without deploying"),
    prune: toggle("prune", "Remove the project's functions that it no longer declares, but not their data"),
    rebuild: toggle("rebuild", "Bundle every function of the project again, without the local cache"),
    startEmpty: toggle("start-empty", "Go on although keys, waiting jobs or workflow executions are left behind"),
    takeOver: toggle("take-over", "Replace a function from another project, repository or package"),
    preview: text({
      flag: "preview",
      metavar: "NAME",
      description: "Deploy a separate copy of the project, such as pr-7"
    }),
    expires: text({
      flag: "expires",
      metavar: "DURATION",
      description: "Remove the preview this long after its latest deploy",
      default: "unchanged, or never"
    }),
    ...envFlags,
    keep: toggle("keep", "Keep the settings of earlier flags, as by default, and any whose origin is unclear"),
    replace: toggle("replace", "Remove the settings that this deploy leaves out, even those of earlier flags"),
    save: toggle("save", "Write the flags to function.json after a successful deploy"),
    keepEnv: Flag.withHidden(toggle("keep-env", "The same as --keep")),
    ...migrationFlags,
    skipSnapshot: toggle(
      "skip-snapshot",
      "Run migrations or a release command even if there is no room for a snapshot"
    ),
    detachVolume: texts({
      flag: "detach-volume",
      metavar: "PATH",
      description: "Stop using a path of the volume, which keeps its data; repeatable"
    }),
    ...OptionFlags.limits,
    external: texts({
      flag: "external",
      metavar: "PACKAGE",
      description: "Package to exclude from the bundle; if installed, it is uploaded separately; repeatable"
    }),
    ...OptionFlags.flags,
    share: text({
      flag: "share",
      metavar: "SHARE",
      description: "Start a canary rollout at these traffic percentages, such as 10% or 10%,50%",
      default: "all traffic at once"
    }),
    hold: text({
      flag: "hold",
      metavar: "DURATION",
      description: "Minimum duration of each canary step",
      default: "1m"
    }),
    calls: text({
      flag: "calls",
      metavar: "N",
      description: "Minimum number of calls the canary must serve at each step",
      default: "100"
    }),
    byHand: toggle("by-hand", "Wait for `shoal rollout NAME promote` at each step"),
    deadline: text({
      flag: "deadline",
      metavar: "DURATION",
      description: "Roll back if the canary is not promoted within this time (pause instead if traffic was too low)",
      default: "1h, 24h with --by-hand"
    }),
    ...client
  },
  Effect.fnUntraced(function*({ keepEnv, ...given }) {
    const all = { ...given, keep: given.keep || keepEnv }
    const loadProject = () => import("../commands/ProjectDeploy.ts")
    const target = yield* loadAndRun(() => import("../commands/ProjectFlags.ts"), (_) => _.select(all))
    if (target._tag === "Project") return yield* runClient(all, loadProject, (_) => _.deploy(target.directory, all))

    const flags = { ...all, paths: target.paths }
    const load = () => import("../commands/Deploy.ts")
    // A dry run does not contact the cluster, so it must not wait for an SSH connection.
    return yield* flags.dryRun && !flags.keep
      ? loadAndRun(load, (_) => _.deploy(flags))
      : runClient(flags, load, (_) => _.deploy(flags))
  })
).pipe(
  Command.withDescription("Deploy functions after checking that they start"),
  Command.withExamples([
    { command: "shoal deploy hello.ts", description: "Serve /function/hello on every node" },
    { command: "shoal deploy . --domain shop.example.com", description: "Serve a built web app on its own domain" },
    { command: "shoal deploy --prune", description: "Deploy what has changed in the project in this directory" },
    {
      command: "shoal deploy hello.ts --share 10%",
      description: "Start with a canary and promote it if it stays healthy"
    }
  ])
)

export const functionName = Argument.String("name").pipe(Argument.withDescription("Function name"))

export const versions = Command.make(
  "versions",
  { name: functionName, ...client },
  (flags) => runClient(flags, () => import("../commands/Versions.ts"), (_) => _.versions(flags))
).pipe(Command.withDescription("List a function's versions and show which are in use"))

export const rollout = Command.make("rollout", {
  name: functionName,
  action: optionalArgument("action", "status, promote, pause, resume or abort (default: status)"),
  share: text({
    flag: "share",
    metavar: "SHARE",
    description: "Percentage of traffic to send to the canary when promoting",
    default: "the next step"
  }),
  ...client
}, (flags) => runClient(flags, () => import("../commands/Rollout.ts"), (_) => _.rollout(flags))).pipe(
  Command.withDescription("Manage a function's canary rollout"),
  Command.withExamples([{ command: "shoal rollout hello promote" }])
)

export const rollback = Command.make(
  "rollback",
  {
    name: optionalArgument("name", "Function name"),
    project,
    environment,
    to: text({
      flag: "to",
      metavar: "VERSION",
      description: "Version ID or prefix, from `shoal versions`, or a project's revision",
      default: "the previous version"
    }),
    except: texts({
      flag: "except",
      metavar: "NAME",
      description: "With --project, leave this function or domain as it is; repeatable"
    }),
    keepEnv: toggle("keep-env", "With --project and --to, keep every variable of `shoal env`"),
    startEmpty: toggle("start-empty", "Go on although unfinished workflow executions are left behind"),
    dryRun: toggle("dry-run", "With --project, show the changes without making them"),
    ...client
  },
  Effect.fnUntraced(function*({ name, project, ...flags }) {
    if (name !== undefined && project !== undefined) {
      return yield* usage("--project rolls back every function, so omit the name")
    }
    if (project !== undefined) return yield* runClient(flags, loadProjects, (_) => _.rollback(flags, project))
    if (flags.environment !== undefined) return yield* usage("--environment needs --project NAME")
    if (flags.dryRun || flags.keepEnv || flags.except.length > 0) {
      return yield* usage("--dry-run, --except and --keep-env need --project NAME")
    }
    if (name === undefined) return yield* usage(`argument NAME is missing for "shoal rollback"`)
    return yield* runClient(flags, () => import("../commands/Versions.ts"), (_) => _.rollback({ ...flags, name }))
  })
).pipe(
  Command.withDescription("Roll a function or a project back, but not the variables of `shoal env`"),
  Command.withExamples([{ command: "shoal rollback hello" }, { command: "shoal rollback --project shop" }])
)

export const remove = Command.make("remove", {
  names: Argument.String("name").pipe(
    Argument.withDescription("Function name, NAME:ALIAS or NAME@VERSION"),
    Argument.variadic()
  ),
  cancelJobs: toggle("cancel-jobs", "Also cancel the function's unfinished and dead jobs"),
  startEmpty: toggle("start-empty", "Go on although unfinished workflow executions are left behind"),
  yes: toggle("yes", "Do not ask before removing a project or an environment"),
  ...ofProject,
  ...client
}, (flags) => runClient(flags, () => import("../commands/Remove.ts"), (_) => _.remove(flags))).pipe(
  Command.withDescription("Remove functions, an alias, a project or its copy, or erase a version")
)

export const invoke = Command.make("invoke", {
  name: Argument.String("name").pipe(Argument.withDescription("NAME, NAME:ALIAS or NAME@VERSION")),
  data: Flag.withAlias(
    text({
      flag: "data",
      metavar: "TEXT",
      description: "Request body; use @FILE to read a file or @- to read stdin; implies POST"
    }),
    "d"
  ),
  path: text({
    flag: "path",
    metavar: "PATH",
    description: "Path and query string to append to the function's URL",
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
  async: toggle("async", "Enqueue the call as a background job and print its call ID"),
  delay: text({
    flag: "delay",
    metavar: "DURATION",
    description: "With --async, wait this long before running the job"
  }),
  idempotencyKey: text({
    flag: "idempotency-key",
    metavar: "KEY",
    description: "With --async, deduplicate jobs by this key"
  }),
  ...client
}, (flags) => runAnonymous(flags, () => import("../commands/Invoke.ts"), (_) => _.invoke(flags))).pipe(
  Command.withDescription("Call a function and print its response"),
  Command.withExamples([
    { command: "shoal invoke hello --data '{\"name\":\"Ada\"}'" },
    { command: "shoal invoke resize --data @photo.jpg > small.jpg" }
  ])
)

export const logs = Command.make("logs", {
  name: optionalArgument("name", "Function name; omit it to show logs from all functions and nodes"),
  ...ofProject,
  follow: Flag.withAlias(toggle("follow", "Stream new log lines until interrupted"), "f"),
  level: text({ flag: "level", metavar: "LEVEL", description: "Minimum level: trace, debug, info, warn, error" }),
  call: text({ flag: "call", metavar: "ID", description: "Show only logs from the call with this X-Call-Id" }),
  search: text({ flag: "search", metavar: "TEXT", description: "Show only lines that contain this text, in any case" }),
  since: text({
    flag: "since",
    metavar: "TIME",
    description: "Show logs since this time, either relative (10m) or absolute (2026-01-31T12:00:00Z)"
  }),
  tail: text({ flag: "tail", metavar: "N", description: "Number of recent log lines to show", default: "all" }),
  requests: toggle("requests", "Show the request log instead"),
  status: text({
    flag: "status",
    metavar: "STATUS",
    description: "Show only requests with this status, such as 404 or 5xx"
  }),
  ...client
}, (flags) => runClient(flags, () => import("../commands/Logs.ts"), (_) => _.logs(flags))).pipe(
  Command.withDescription("Show function logs from all nodes"),
  Command.withExamples([{ command: "shoal logs hello -f" }, { command: "shoal logs --requests --status 5xx" }])
)
