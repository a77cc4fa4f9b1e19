/** Reads how a project declares that it starts: with the `web` line of its Procfile, or else with its start script. */
import * as Path from "node:path"
import * as Scripts from "../contract/Scripts.ts"
import { displayPath, fileError } from "./Diagnostic.ts"
import * as Entry from "./Entry.ts"
import { isFile, read } from "./FileTree.ts"
import * as Packages from "./Packages.ts"
import * as Requirements from "./Requirements.ts"

export interface Start {
  /** The directory to run the command in. */
  readonly cwd: string
  /** Where the command is declared, such as "its Procfile". */
  readonly source: string
  /** The command as the user wrote it. */
  readonly text: string
  /** The shell line for a node to run. Absent if Shoal runs something in its place. */
  readonly script?: string
  /** The module to run, if running it is all that the command does. */
  readonly entry?: string
  /** A kind of build that Shoal should deploy instead, if the project has one. */
  readonly yieldsTo?: "server" | "site"
  /** The directory that the command serves, if it is a static file server. */
  readonly served?: string
  readonly notice?: string
}

/** Programs that only serve a project during development, or that emulate a platform whose role Shoal takes. */
const developmentTools = new Set(
  ("shoal wrangler miniflare functions-framework vercel vc netlify ntl serverless sls sam func firebase lambda-local " +
    "vite ng react-scripts craco vue-cli-service webpack-dev-server parcel docusaurus gatsby eleventy @11ty/eleventy " +
    "hugo jekyll expo lite-server browser-sync").split(" ")
)
/** Programs that serve the directory named in their arguments. */
const fileServers = /(?:^|node_modules\/\.bin\/)(?:serve|http-server|live-server|sirv)$/
/** Programs that start a framework's build, which Shoal can do with fewer files. */
const frameworkServers = /^(?:next|nux[ti]|nitro|srvx|(?:react-router|remix)-serve)$/
/** Programs that compile or supervise a module, which Shoal does itself. */
const supervisors = /^(?:nest|nodemon|pm2|forever)$/
const otherRunners = /^(?:bun|deno|pm2-runtime|babel-node|node-dev|supervisor|esno|vite-node|jiti)$/
/** Node.js flags that make no difference to a deployed app. */
const idleFlag = / --(?:inspect|no-warnings|enable-source-maps|experimental-(?:strip|transform)-types)(?= )/g
/** Node.js flags that watch or compile the app. */
const toolFlag =
  / (?:--watch|(?:-r|--require|--import|--(?:experimental-)?loader)[ =](?:ts-node|tsx|tsconfig-paths)\S*)(?= )/g

const isDevelopmentTool = ({ script, words: [program = "", subcommand = ""] }: Scripts.Command): boolean =>
  developmentTools.has(program.replace(/^.*node_modules\/\.bin\//, "")) ||
  (script !== undefined && !/^node$|\//.test(program) && /^(?:dev|develop|preview)$/.test(subcommand))

/** Google's framework is also its production server, and the only way to reach a handler that is not exported. */
const registersWithGoogle = ({ words }: Scripts.Command, cwd: string): boolean => {
  const entry = words[0]?.endsWith("functions-framework") === true ? Entry.findIn(cwd) : undefined
  const source = entry === undefined ? "" : read(entry).toString()
  return source.includes("@google-cloud/functions-framework") && !/\bexports?\b/.test(source)
}

/** Whether a command installs packages or builds the project, which happens before a deploy and not on the nodes. */
const isBuildStep = ({ words }: Scripts.Command): boolean =>
  /^(?:(?:npm|pnpm|yarn) (?:install|i|ci)|tsc|tsc-alias|tsup|rimraf|(?:vite|nest|next|astro) build) /.test(
    `${words.join(" ")} `
  )

/** Returns the path that the commands pass to Node.js, if they do nothing else. */
const plainPath = ([only, ...others]: ReadonlyArray<Scripts.Command>, cwd: string): string | undefined => {
  if (only === undefined || others.length > 0 || only.cwd !== cwd) return undefined
  const [, file] = /^node ([\w.][^\s$*`]*)$/.exec(only.words.join(" ").replace(toolFlag, "").replace(idleFlag, "")) ??
    []
  return file === undefined || Object.keys(only.variables).length > 0 ? undefined : Path.resolve(cwd, file)
}

/** Interprets a command that only runs the module at `path`, perhaps through a tool such as `tsx`. */
const ofModule = (start: Start & { readonly script: string }, path: string, isDirect: boolean): Start => {
  const { script, ...replaced } = start
  const entry = Entry.resolveMain(path)
  if (entry !== undefined) return isDirect ? { ...start, entry } : { ...replaced, entry }
  // Some frameworks, such as AdonisJS, build a copy of the project with the same start script.
  const output = ["build", "dist"].map((name) => Path.join(start.cwd, name)).find((folder) =>
    isFile(Path.join(folder, "package.json")) && isFile(Path.join(folder, Path.relative(start.cwd, path)))
  )
  if (output !== undefined) {
    return { ...start, script, cwd: output, entry: Path.join(output, Path.relative(start.cwd, path)) }
  }
  const source = Entry.resolveSource(path)
  if (source !== undefined) return { ...replaced, entry: source }
  return {
    ...replaced,
    notice: `${start.source} runs ${displayPath(path)}, which does not exist: build the project first`
  }
}

/** A start script is often meant for development, but a Procfile is expected to run as written. */
const skipped = (declared: Start, web: string | undefined): Start =>
  web === undefined ? declared : {
    ...declared,
    notice: `its Procfile runs \`${web}\`, which is for development, so Shoal does not run it. ` +
      `Deploy a build, or set "command" in function.json to run it anyway`
  }

const interpret = (cwd: string, web: string | undefined): Start | undefined => {
  const line = web ?? Entry.startScriptOf(cwd)
  if (line === undefined) return undefined
  const before = web === undefined ? Packages.manifestOf(cwd).scripts?.["prestart"] : undefined
  const text = before === undefined ? line : `${before} && ${line}`
  const declared = { cwd, text, source: web === undefined ? "its start script" : "its Procfile" }
  const start = { ...declared, script: web ?? "npm start" }
  const written = Requirements.expand(start.script, cwd, () => true)
  const main = Scripts.mainCommand(written)
  if (written.errors.length > 0) return start
  const isPlaceholder = written.commands.every(({ words }) => /^(?:echo|exit)$/.test(words[0] ?? ""))
  if (main !== undefined && registersWithGoogle(main, cwd)) return start
  if (main === undefined || isPlaceholder || isDevelopmentTool(main)) return skipped(declared, web)
  const [program = "", subcommand] = main.words
  if (fileServers.test(program)) {
    const served = main.words.slice(1).map((word) => Path.resolve(main.cwd, word))
      .find((folder) => isFile(Path.join(folder, "index.html")))
    return served === undefined || served === cwd ? declared : { ...declared, served }
  }
  const { commands } = Requirements.expand(start.script, cwd, () => false)
  const path = plainPath(commands, cwd)
  if (path !== undefined) {
    return ofModule(start, path, program === "node" && main.words.join(" ").search(toolFlag) === -1)
  }
  const built = plainPath(commands.filter((command) => !isBuildStep(command)), cwd)
  const output = built === undefined ? undefined : Entry.resolveMain(built)
  if (output !== undefined) {
    const steps = commands.filter(isBuildStep).map(({ words }) => `\`${words.join(" ")}\``).join(" and ")
    const notice = `${steps} in ${declared.source} will not run on the nodes: install and build before you deploy`
    return { ...declared, entry: output, notice }
  }
  const isAlone = written.commands.length === 1 && Object.keys(main.variables).length === 0
  if (isAlone && frameworkServers.test(program)) {
    const isUnbuilt = program === "next" && !isFile(Path.join(cwd, ".next/BUILD_ID"))
    return isUnbuilt ? declared : { ...start, yieldsTo: "server" }
  }
  if (main.script === undefined || program === "node") return start
  const files = Requirements.filesOf(main)
  const isInstalled = Requirements.findProgram(program, cwd) !== undefined
  // A tool that the project does not declare, such as `docker` or `make`, belongs to the developer's machine.
  const isGlobal = files.length === 0 && Packages.missingOf(cwd).length === 0 && Entry.findIn(cwd) !== undefined &&
    !/^(?:ba)?sh$/.test(program) && !isFile(Path.join(cwd, "index.html"))
  if (isAlone && (supervisors.test(program) || (!isInstalled && (isGlobal || otherRunners.test(program))))) {
    if (program === "nest" && subcommand === "start") return skipped(declared, web)
    const entry = files.find((file) => Entry.sources.includes(Path.extname(file)) && !/\.config\.\w+$/.test(file))
    const notice = `${declared.source} uses ${program}, but Shoal runs the app with Node.js instead. ` +
      `To run something else, set "command" in function.json`
    return { ...declared, notice, ...entry === undefined ? {} : { entry } }
  }
  const isServer = files.some((file) => !/\.(?:html|json)$|\.config\.\w+$/.test(file)) ||
    Requirements.isProductionProgram(program, Packages.projectOf(main.cwd))
  return isServer ? start : { ...start, yieldsTo: "site" }
}

/** Returns undefined if the project declares no command. */
export const of = (cwd: string, web: string | undefined): Start | undefined => {
  const start = interpret(cwd, web)
  if (start?.script === undefined) return start
  const { commands } = Requirements.expand(start.script, cwd, () => true)
  const words = commands.flatMap(({ variables, words }) => [...words, variables["NODE_OPTIONS"] ?? ""])
  if (!words.some((word) => /(?:^|\s)--inspect(?:-brk|-wait)?(?:[=\s]|$)/.test(word))) return start
  throw fileError(
    cwd,
    `cannot start as declared: ${start.source} passes --inspect, which would let every function on a node run code in ` +
      "this one. Remove the flag, and debug with `shoal dev --inspect`"
  )
}
