/** Works out which files and packages an app's shell commands need, and rejects commands that cannot run. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import * as Scripts from "../contract/Scripts.ts"
import * as TextFile from "../os/text/TextFile.ts"
import { BundleError, fileError } from "./Diagnostic.ts"
import * as Entry from "./Entry.ts"
import { isDirectory, isFile, isInside } from "./FileTree.ts"
import * as Packages from "./Packages.ts"
import * as VirtualEnv from "./VirtualEnv.ts"

export interface Requirements {
  /** The files that the commands name. */
  readonly files: ReadonlyArray<string>
  /** The subset of `files` that Node.js runs. */
  readonly modules: ReadonlyArray<string>
  readonly packages: ReadonlyArray<string>
  /** The projects in which the commands run. */
  readonly projects: ReadonlyArray<string>
  /** Directories to add to `PATH`. */
  readonly path: ReadonlyArray<string>
  /** The variables that the first line sets for its commands. */
  readonly variables: Readonly<Record<string, string>>
  /** A program that a development dependency provides. It may load any of the others, such as its plugins. */
  readonly developmentTool: string | undefined
}

const provides = (names: Packages.Manifest["dependencies"], program: string, project: string): boolean =>
  Object.keys(names ?? {}).some((name) => {
    const folder = Packages.locate(name, project)
    return folder !== undefined && Packages.programsOf(name, folder).some(([one]) => one === program)
  })

export const isProductionProgram = (program: string, cwd: string): boolean =>
  provides(Packages.manifestOf(Packages.projectOf(cwd)).dependencies, program, cwd)

/** Finds a program that an installed package provides. */
export const findProgram = (program: string, cwd: string): string | undefined =>
  Packages.ancestors(cwd).map((folder) => Path.join(folder, "node_modules/.bin", program)).find(isFile)

/** Lists the commands that a line runs. `isShipped` says which of the tools that a node can stand in for, such as
 * `tsx`, count as installed. */
export const expand = (line: string, cwd: string, isShipped: (tool: string) => boolean): Scripts.Expansion =>
  Scripts.expand(line, cwd, {
    read: (path) => isFile(path) ? TextFile.decode(Fs.readFileSync(path)) : undefined,
    list: (folder) => {
      const names = isDirectory(folder) ? Fs.readdirSync(folder) : []
      if (Path.basename(folder) !== ".bin") return names
      return [
        ...names.filter((name) => !Scripts.replacedTools.includes(name)),
        ...Scripts.replacedTools.filter(isShipped)
      ]
    }
  })

/** Returns the project's files that a command names, as its program or in its arguments and variables. */
export const filesOf = ({ cwd, variables, words }: Scripts.Command): ReadonlyArray<string> => {
  const isNode = words[0] === "node"
  return [...words.slice(words[0]?.includes("/") === true ? 0 : 1), ...Object.values(variables)]
    .flatMap((word) => [word, ...word.split(/[\s="']+/)])
    .filter((word) => /^[\w.]/.test(word))
    .map((word) => Path.resolve(cwd, word))
    .flatMap((path) => isFile(path) ? path : isNode ? Entry.resolveMain(path) ?? [] : [])
}

const isShellScript = (file: string): boolean => /^#!.*\b(?:ba|da)?sh\b/.test(TextFile.readSync(file) ?? "")

const builtins =
  /^(?:[.:[]|echo|eval|exit|export|for|case|esac|set|source|test|trap|ulimit|umask|unset|wait|command)$|\W/

/** Throws if a command's program is missing because the project has not been installed or built. */
const checkProgram = ({ cwd, words: [program = ""] }: Scripts.Command): void => {
  const environments = (isDirectory(cwd) ? Fs.readdirSync(cwd) : []).map((name) => Path.join(cwd, name)).filter(
    VirtualEnv.isVirtualEnv
  )
  const bins = [cwd, ...environments].map((folder) => Path.join(folder, "bin"))
  const folders = [cwd, ...bins, ...(process.env["PATH"] ?? "").split(Path.delimiter)]
  if (folders.some((folder) => isFile(Path.join(folder, program)))) return
  const module = /^module\s+(\S+)/m.exec(TextFile.readSync(Path.join(cwd, "go.mod")) ?? "")?.[1]
  if (module !== undefined && Path.basename(module) === Path.basename(program)) {
    const output = program.includes("/") ? program : `bin/${program}`
    throw fileError(cwd, `has no program ${program}: build it for your nodes with \`go build -o ${output} .\``)
  }
  const missing = Packages.missingOf(cwd)
  if (missing.length === 0 || builtins.test(program.replaceAll("-", ""))) return
  const likely = missing.find((name) => name.includes(program)) ?? missing[0]
  const { problems } = fileError(
    Path.join(cwd, "package.json"),
    `needs the program ${program} to start, but ${likely} is not installed: ` +
      "run `npm install --include=dev` and deploy again"
  )
  throw new BundleError({ problems, missingProgram: program })
}

/** Throws if a line needs a script or a program that the project lacks. */
export const of = (lines: ReadonlyArray<string>, root: string): Requirements => {
  const expandLine = (line: string, cwd: string): Scripts.Expansion => {
    const replaced = expand(line, cwd, (tool) => isProductionProgram(tool, cwd))
    return replaced.errors.length === 0 ? replaced : expand(line, cwd, (tool) => findProgram(tool, cwd) !== undefined)
  }
  const expansions = lines.map((line) => expandLine(line, root))
  const [error] = expansions.flatMap(({ errors }) => errors)
  if (error !== undefined) throw fileError(root, `cannot be started: ${error}`)
  const direct = expansions.flatMap(({ commands }) => commands)
  const commands = direct.flatMap((command) => [
    command,
    ...filesOf(command).filter((file) => file.endsWith(".sh") || isShellScript(file))
      .flatMap((file) => expandLine(TextFile.readSync(file) ?? "", command.cwd).commands),
    // Tools such as npm-run-all and concurrently take the names of other scripts.
    ...command.words.slice(1).filter(() => /^(?:npm-run-all|run-[sp]|concurrently)$/.test(command.words[0] ?? ""))
      .flatMap((word) => expandLine(word.replace(/^(?:npm:)?(?=\w\S*$)/, "npm run "), command.cwd).commands)
  ])
  const programs = commands.map(({ cwd, words: [word = ""] }) => {
    const name = word.replace(/^.*node_modules\/\.bin\//, "")
    return { cwd, name, file: name === "node" ? undefined : findProgram(name, cwd) }
  })
  for (const [at, command] of commands.entries()) {
    if (direct.includes(command) && programs[at]?.file === undefined) checkProgram(command)
  }
  const boundary = Packages.workspaceOf(root) ?? Packages.projectOf(root)
  const files = [...new Set(commands.flatMap(filesOf))].filter((file) => isInside(boundary, file))
  const own = files.filter((file) => !/[\\/]\.bin[\\/]|[\\/]site-packages[\\/]/.test(file))
  const isModule = (file: string): boolean =>
    Entry.sources.includes(Path.extname(file)) ||
    (Path.extname(file) === "" && commands.some((one) => one.words[0] === "node" && filesOf(one).includes(file))) ||
    /^#!.*\bnode\b/.test(TextFile.readSync(file) ?? "")
  const preloads = commands.flatMap((
    { variables, words }
  ) => [
    ...`${words.join(" ")} ${variables["NODE_OPTIONS"]}`.matchAll(/(?:-r|--require|--import|-loader)[ =]([@\w]\S*)/g)
  ]).map(([, name = ""]) => name)
  // Preloading dotenv opts in to the .env file, as importing it does.
  const dotenv = preloads.includes("dotenv/config") ? [Path.join(root, ".env")].filter(isFile) : []
  const owners = [...files, ...programs.flatMap(({ file }) => file ?? [])]
    .flatMap((file) => Packages.rootOf(Fs.realpathSync(file)) ?? []).map(Packages.nameAt)
  const isLocal = (folder: string): boolean =>
    programs.some(({ name }) => !name.includes("/") && isFile(Path.join(folder, name)))
  return {
    files: [...own, ...dotenv],
    modules: own.filter((file) => !Packages.isInstalled(file) || Packages.isInstalled(root)).filter(isModule),
    packages: [...preloads, ...owners],
    variables: Object.fromEntries((expansions[0]?.commands ?? []).flatMap(({ variables, words }) => [
      ...Object.entries(variables),
      ...words[0] === "export" ? words.filter((word) => word.includes("=")).map((word) => word.split(/=(.*)/s, 2)) : []
    ])),
    // A tool such as Turborepo may start any member of a workspace.
    projects: [...commands.map(({ cwd }) => cwd), ...own.length === 0 ? Packages.membersOf(root) : []]
      .filter((cwd) => isInside(boundary, cwd)),
    // Go's buildpack puts the programs that it builds in `bin`, and adds that to PATH.
    path: [Path.join(root, "bin"), root].filter((folder) => isFile(Path.join(root, "go.mod")) && isLocal(folder)),
    developmentTool: programs.find(({ cwd, file, name }) => file !== undefined && !isProductionProgram(name, cwd))?.name
  }
}
