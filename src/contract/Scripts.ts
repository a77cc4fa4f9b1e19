/** Interprets package manager commands, such as `npm start`, so that nodes need no package manager. PURE.
 *
 * The shell still runs every command line. `resolve` only replaces the package manager, and `expand` uses it to predict
 * the commands that a line will run. All paths are absolute and slash-separated. */

type Variables = Readonly<Record<string, string>>
type Words = ReadonlyArray<string>

/** A view of a project's files. */
export interface Files {
  /** Returns undefined if the file does not exist. */
  readonly read: (path: string) => string | undefined
  /** Lists the names in a directory. Returns an empty array if the directory does not exist. */
  readonly list: (directory: string) => Words
}

/** A command line for the shell. */
export interface Step {
  readonly line: string
  readonly cwd: string
  readonly variables: Variables
}

export type Resolution = { readonly steps: ReadonlyArray<Step> } | { readonly error: string }

export const packageManagers: Words = ["npm", "npx", "pnpm", "yarn"]
/** Development tools whose work Shoal does itself if the project does not ship them. */
export const replacedTools: Words = ["cross-env", "nodemon", "ts-node", "ts-node-dev", "tsx"]
export const maxDepth = 32
const maxCommands = 1000

/** Quotes a word for `sh`, if it needs quotes. */
export const quote = (word: string): string =>
  /^[\w@%+:,./-][\w@%+:,./=-]*$/.test(word) && !/^\w+=/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`

const join = (directory: string, path: string): string => {
  const parts: Array<string> = []
  for (const part of (path.startsWith("/") ? path : `${directory}/${path}`).split("/")) {
    if (part === "..") parts.pop()
    else if (part !== "" && part !== ".") parts.push(part)
  }
  return `/${parts.join("/")}`
}

/** Lists a directory and its ancestors, nearest first. */
export const ancestors = (directory: string): Words =>
  directory === "/" ? ["/"] : [directory, ...ancestors(join(directory, ".."))]

const isInstalled = (program: string, cwd: string, files: Files): boolean =>
  ancestors(cwd).some((directory) => files.list(join(directory, "node_modules/.bin")).includes(program))

const fieldsOf = (value: unknown): Readonly<Record<string, unknown>> => typeof value === "object" ? { ...value } : {}

const packageIn = (directory: string, files: Files): Readonly<Record<string, unknown>> => {
  try {
    return fieldsOf(JSON.parse(files.read(join(directory, "package.json")) ?? "{}"))
  } catch {
    return {} // The caller reports the script or workspace as missing.
  }
}

/** Finds a workspace by its path or its package name, up to three levels below `root`. */
const findWorkspace = (name: string, root: string, files: Files): string | undefined => {
  if (files.read(join(root, `${name}/package.json`)) !== undefined) return join(root, name)
  let level: Words = [root]
  for (let depth = 0; depth < 3; depth++) {
    level = level.flatMap((directory) =>
      files.list(directory).filter((child) => !/^\.|^node_modules$/.test(child)).map((child) => join(directory, child))
    )
    const found = level.find((directory) => ["", packageIn(directory, files)["name"]].join("/").endsWith(`/${name}`))
    if (found !== undefined) return found
  }
  return undefined
}

const flatten = (prefix: string, value: unknown): ReadonlyArray<readonly [string, string]> =>
  typeof value === "object" || value === undefined
    ? Object.entries(fieldsOf(value)).flatMap(([key, inner]) => flatten(`${prefix}_${key}`, inner))
    : [[prefix.replace(/\W/g, "_"), typeof value === "string" ? value : JSON.stringify(value)]]

interface Invocation {
  readonly tool: string
  /** The subcommand and its arguments. */
  readonly words: Words
  /** The tool's own options, without their leading dashes. */
  readonly options: Variables
}

/** Separates a package manager's own options from the rest. Only npm accepts options after the script's name. */
const parseInvocation = ([tool = "", ...rest]: Words): Invocation => {
  const words: Array<string> = tool === "npx" ? ["exec"] : []
  const options: Record<string, string> = {}
  for (let word = rest.shift(); word !== undefined && word !== "--"; word = rest.shift()) {
    const [, name, value] = /^--?([^=]+)(?:=(.*))?$/s.exec(word) ?? []
    if (name === undefined) {
      words.push(word)
      if (tool === "npm" || (words.length === 1 && /^(?:run|exec)$/.test(word))) continue
      if (tool === "yarn" && rest[0] === "--") rest.shift()
      break
    }
    const takesValue = /^(?:prefix|C|dir|cwd|workspace|filter|F|loglevel|p|package)$/.test(name) ||
      (name === "w" && tool !== "pnpm")
    options[name] = value ?? (takesValue ? rest.shift() ?? "" : "true")
  }
  return { tool, words: [...words, ...rest], options }
}

const runScript = ({ options, tool, words: [name = "", ...args] }: Invocation, from: string, files: Files) => {
  const cwd = ancestors(from).find((directory) => files.read(join(directory, "package.json")) !== undefined) ?? from
  const { config, engines, main, name: packageName, scripts, version } = packageIn(cwd, files)
  const lines = { ...(files.list(cwd).includes("server.js") ? { start: "node server.js" } : {}), ...fieldsOf(scripts) }
  const byName = new Map(Object.entries(lines).filter(([, line]) => typeof line === "string"))
  if (!byName.has(name)) return undefined
  const shared = Object.fromEntries([
    ...flatten("npm_config", options),
    ...flatten("npm_package", { name: packageName, version, main, config, engines, json: join(cwd, "package.json") }),
    ["npm_command", name === "start" ? name : "run-script"],
    ["INIT_CWD", from]
  ])
  const events = tool === "node" || "ignore-scripts" in options ? [name] : [`pre${name}`, name, `post${name}`]
  return events.flatMap((event): ReadonlyArray<Step> => {
    const script = byName.get(event)
    if (script === undefined) return []
    const line = [script, ...(event === name ? args.map(quote) : [])].join(" ")
    return [{ line, cwd, variables: { ...shared, npm_lifecycle_event: event, npm_lifecycle_script: script } }]
  })
}

const runProgram = (words: Words, cwd: string, variables: Variables = {}): Resolution => ({
  steps: [{ line: words.map(quote).join(" "), cwd, variables }]
})

/** Like npm, accepts the name of a program or of a package that has one. */
const programOf = (specifier: string, cwd: string, files: Files): string => {
  const name = specifier.replace(/(?<=.)@.*/, "")
  if (isInstalled(name, cwd, files)) return name
  const bin = ancestors(cwd).map((directory) => packageIn(join(directory, `node_modules/${name}`), files)["bin"])
    .find((each) => each !== undefined)
  const [only, ...others] = Object.keys(fieldsOf(bin))
  return bin === undefined ? name : only !== undefined && others.length === 0 ? only : name.replace(/^@.*\//, "")
}

const runPackageManager = (invocation: Invocation, from: string, files: Files): Resolution | undefined => {
  const { options, tool, words: [subcommand = "", ...rest] } = invocation
  if (tool === "yarn" && subcommand === "workspace") {
    return resolve([tool, `--workspace=${rest[0]}`, ...rest.slice(1)], from, files)
  }
  const root = join(from, options["prefix"] ?? options["C"] ?? options["dir"] ?? options["cwd"] ?? "")
  const workspace = options["workspace"] ?? options["filter"] ?? options["F"] ??
    (tool === "pnpm" ? undefined : options["w"])
  const cwd = workspace === undefined ? root : findWorkspace(workspace, root, files)
  if (cwd === undefined) return { error: `the workspace "${workspace}" was not found` }
  if (["workspaces", "ws", "recursive", "r"].some((name) => name in options)) return undefined
  if (subcommand === "exec") return runProgram([programOf(rest[0] ?? "", cwd, files), ...rest.slice(1)], cwd)
  const isRun = /^run(?:-script)?$/.test(subcommand)
  if (!isRun && tool === "npm" && !/^(?:start|stop|test)$/.test(subcommand)) return undefined
  const words = isRun ? rest : invocation.words
  const steps = runScript({ ...invocation, words }, cwd, files)
  if (steps !== undefined) return { steps }
  if ("if-present" in options) return { steps: [] }
  if (tool !== "npm" && (words[0] === "node" || isInstalled(words[0] ?? "", cwd, files))) return runProgram(words, cwd)
  return isRun || subcommand === "start" ? { error: `package.json has no "${words[0] ?? ""}" script` } : undefined
}

const splitVariables = (all: Words): { readonly variables: Variables; readonly words: Words } => {
  const at = all.findIndex((word) => !/^[A-Za-z_]\w*=/.test(word))
  const words = at === -1 ? [] : all.slice(at)
  const pairs = all.slice(0, all.length - words.length).map((word) => word.split(/=(.*)/s, 2))
  return { variables: Object.fromEntries(pairs), words }
}

/** Runs the tool's file with Node.js. TypeScript was compiled during the deploy, and deployed files never change. */
const replaceTool = ([tool, ...args]: Words, cwd: string): Resolution => {
  if (tool === "cross-env") {
    const { variables, words } = splitVariables(args)
    return runProgram(words, cwd, variables)
  }
  const flags: Array<string> = []
  for (let word = args.shift(); word !== undefined && !/^(?:-x|--exec)\b/.test(word); word = args.shift()) {
    if (/^(?:-r|--require|--import|--env-file)$/.test(word)) {
      const value = args.shift() ?? ""
      if (!/^(?:ts-node|tsconfig-paths|tsx)\b/.test(value)) flags.push(word, value)
    } else if (/^--(?:require|import|env-file[\w-]*)=/.test(word)) flags.push(word)
    else if (/^(?:-[weiP]|--(?:watch|ext|ignore|project|tsconfig|config|delay|signal))$/.test(word)) args.shift()
    else if (!/^-|^watch$/.test(word)) return runProgram(["node", ...flags, word, ...args], cwd)
  }
  return { error: `${tool} is not among the deployed packages: move it to "dependencies", or run the file with node` }
}

/** Translates a command into the steps that it would run. Returns undefined for any command that must run as it is,
 * including a package manager's other subcommands, such as `npm install`. */
export const resolve = (words: Words, cwd: string, files: Files): Resolution | undefined => {
  const [program = "", first = ""] = words
  if (program === "node" && /^--run(?:=|$)/.test(first)) {
    const rest = [...first.split("=").slice(1), ...words.slice(2)].filter((word, at) => at !== 1 || word !== "--")
    return runPackageManager({ tool: program, words: ["run", ...rest], options: {} }, cwd, files)
  }
  if (packageManagers.includes(program)) return runPackageManager(parseInvocation(words), cwd, files)
  return replacedTools.includes(program) && !isInstalled(program, cwd, files) ? replaceTool(words, cwd) : undefined
}

/** A simple command. Quotes and redirections are removed, but variables and substitutions are not expanded. */
export interface Command {
  /** The program and its arguments. */
  readonly words: Words
  readonly cwd: string
  /** The variables that the command line sets for this command. */
  readonly variables: Variables
  /** The package.json script that contains the command. */
  readonly script: string | undefined
  /** Whether the command reads another command's output through a pipe. */
  readonly isPiped: boolean
  /** Whether the shell continues without waiting for the command. */
  readonly isBackground: boolean
}

export interface Expansion {
  /** The commands in the order in which they appear. Conditions are not evaluated. */
  readonly commands: ReadonlyArray<Command>
  /** The reasons why the line would fail, such as a missing script. */
  readonly errors: Words
}

const quoted = /'[^']*'?|"(?:\\.|[^"\\])*"?|\\.?/gs
const wordPattern = `(?:${quoted.source}|\\$\\([^)]*\\)?|\`[^\`]*\`?|[^\\s;&|()<>])+`
const token = new RegExp(`#[^\\n]*|\\d?[<>][>&]?[ \\t]*(?:${wordPattern})?|&&|\\|\\||[;&|()\\n]|${wordPattern}`, "gs")
/** Shell words that can precede a command. */
const prefix = /^(?:exec|env|if|then|elif|else|fi|while|until|do|done|[!{}])$/

const unquote = (word: string): string =>
  word.replace(quoted, (part) =>
    part.startsWith("\\")
      ? part.slice(1)
      : part.startsWith("'")
      ? part.slice(1, -1)
      : part.slice(1, -1).replace(/\\([$`"\\])/g, "$1"))

/** Lists the commands that a shell command line runs in `cwd`, following package.json scripts. */
export const expand = (line: string, cwd: string, files: Files): Expansion => {
  const commands: Array<Command> = []
  const errors = new Set<string>()
  let budget = maxCommands
  const run = (command: Command, depth: number): void => {
    if (depth > maxDepth || --budget < 0) return void errors.add("the scripts in package.json run each other in a loop")
    const resolution = resolve(command.words, command.cwd, files)
    if (resolution === undefined) return void commands.push(command)
    if ("error" in resolution) return void errors.add(resolution.error)
    for (const step of resolution.steps) {
      const script = step.variables["npm_lifecycle_event"]
      const variables = { ...command.variables, ...(script === undefined ? step.variables : {}) }
      visit(step.line, { ...command, cwd: step.cwd, variables, script: script ?? command.script }, depth + 1)
    }
  }
  const visit = (line: string, outer: Omit<Command, "words">, depth: number): void => {
    let context = outer
    const subshells: Array<string> = []
    const pending: Array<string> = []
    for (const text of [...line.match(token) ?? [], ";"]) {
      if (/^#|^\d?[<>]/.test(text) || (prefix.test(text) && pending.every((word) => word.includes("=")))) continue
      if (!/^[;&|()\n]/.test(text)) {
        pending.push(unquote(text))
        continue
      }
      const { variables, words } = splitVariables(pending.splice(0))
      const isBackground = outer.isBackground || text === "&"
      if (words[0] === "cd") context = { ...context, cwd: join(context.cwd, words[1] ?? "") }
      else if (words.length > 0) {
        run({ ...context, words, isBackground, variables: { ...context.variables, ...variables } }, depth)
      }
      if (text === "(") subshells.push(context.cwd)
      const cwd = (text === ")" ? subshells.pop() : undefined) ?? context.cwd
      context = { ...context, cwd, isPiped: outer.isPiped || text === "|" }
    }
  }
  visit(line, { cwd, variables: {}, script: undefined, isPiped: false, isBackground: false }, 0)
  return { commands, errors: [...errors] }
}

/** Returns the command that is expected to keep running: the last one, not counting `post` scripts and the readers of
 * its output. */
export const mainCommand = ({ commands }: Expansion): Command | undefined =>
  commands.findLast(({ isPiped, script = "" }) => !isPiped && !script.startsWith("poststart"))
