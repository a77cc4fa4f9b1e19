/** Flags and help for `shoal init` and `shoal types`. */
import { Command, optionalArgument, text, toggle } from "../parser/Cli.ts"
import { client, loadAndRun } from "./Shared.ts"

export const init = Command.make("init", {
  directory: optionalArgument("directory", "Where to create the function (default: the current directory)"),
  template: text({
    flag: "template",
    metavar: "NAME",
    description: "Create a starter function (typescript, effect, python or go), a project, or the notes app",
    default: "typescript, if the directory has no project"
  }),
  from: text({
    flag: "from",
    metavar: "PLATFORM",
    description: "Translate a project for vercel, netlify, cloudflare, serverless, sam, google or openfaas",
    default: "detected"
  }),
  stage: text({
    flag: "stage",
    metavar: "NAME",
    description: "The project's stage for the top-level settings; the others become environments",
    default: "its default"
  }),
  runtime: text({
    flag: "runtime",
    metavar: "KIND",
    description: "Run a Cloudflare project as a handler, or on workerd",
    default: "handler, unless it needs more than KV"
  }),
  site: text({
    flag: "site",
    metavar: "DIR",
    description: "The directory that a Pages project publishes, if its configuration names none",
    default: "detected"
  }),
  keepServer: toggle("keep-server", "Run the project's own server, instead of the platform's site and functions"),
  force: toggle("force", "Replace function.json, keeping its name, domains and lists of files"),
  json: client.json
}, (flags) => loadAndRun(() => import("../commands/Init.ts"), (_) => _.init(flags))).pipe(
  Command.withDescription("Create a starter function, or translate another platform's project"),
  Command.withExamples([
    { command: "shoal init hello" },
    { command: "shoal init notes --template notes", description: "Create an app with sign-in, SQL and a live page" },
    { command: "shoal init .", description: "Write a function.json for the project in this directory" }
  ])
)

export const types = Command.make("types", {
  path: optionalArgument("path", "A function or a project (default: the current directory)"),
  check: toggle("check", "Fail if a file is out of date, instead of writing it"),
  json: client.json
}, (flags) => loadAndRun(() => import("../commands/Typegen.ts"), (_) => _.types(flags))).pipe(
  Command.withDescription("Write the TypeScript type of each function's env to shoal-env.d.ts"),
  Command.withExamples([{ command: "shoal types" }])
)
