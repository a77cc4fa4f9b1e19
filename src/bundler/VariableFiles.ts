/** Finds the files in which other platforms and tools keep a function's variables. They are not parsed, because one
 * function's mistake must not stop another's deploy. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as TextFile from "../os/text/TextFile.ts"
import * as FileTree from "./FileTree.ts"
import * as Packages from "./Packages.ts"

/** Files that exist to hold variables. `FileTree` already treats `.env` and its relatives as credentials. */
const variableFiles =
  /^(?:\.dev\.vars\.(?!example$).+|\.runtimeconfig\.json|local\.settings\.json|samconfig\.\w+|env\.ya?ml)$/

/** Configuration files, also with the name of an environment, as in `wrangler.staging.toml`. */
const configurations = [
  /^(?:wrangler|netlify|fly|railway)(?:[.-].+)?\.(?:toml|jsonc?)$/,
  /^(?:serverless|vercel|now|app|ecosystem|pm2|project|zappa_settings)(?:\.config)?\.(?:json|ya?ml)$/,
  /^(?:serverless|vercel|(?:ecosystem|pm2|sst)\.config)\.[cm]?[jt]s$/,
  /^(?:serverless|render|apphosting|cloudbuild|(?:docker-)?compose)(?:[.-].+)?\.ya?ml$/
]
const samples = /[.-](?:example|sample)\./i
/** A template for AWS or a stack for OpenFaaS can have any name. */
const templateNames = /\.ya?ml$|^template\.json$/
const templateText = /AWS::(?:Serverless|Lambda)|\bname:\s*["']?(?:open)?faas\b/
/** A text, as in `"env": "prod"`, is no section. */
const variableSection =
  /(?:\b|_)(?:env(?:ironment|_\w+|Vars)?|vars|variables)["']?\s*(?:[:=](?![ \t]*["'])|[\].])|-env-vars\b/i

/** The ways in which a configuration or a script names a file of variables. */
const references = [
  /\bfile\(\s*((?:\$\{[^{}]*\}|[^()\s$])+\.(?:ya?ml|json))\s*\)/g,
  /\benv(?:ironment)?_file:((?:\s*-\s+\S+)+|.*)/g,
  /--env-vars(?:-file)?[=\s]+([^\s"']+)/g
]
const scripts = /^(?:package\.json|Makefile|.+\.sh)$/

/** A glob for the files which show that their directory is a function. */
export const markers = "{function.json,wrangler.{toml,json,jsonc},serverless.{yml,yaml}}"

const namesIn = (directory: string): ReadonlyArray<string> => {
  try {
    return Fs.readdirSync(directory)
  } catch {
    // No file can be deployed from there either.
    return []
  }
}

const textOf = (file: string): string => {
  try {
    if (!FileTree.isFile(file) || Fs.statSync(file).size > 2 ** 20) return ""
    return TextFile.decodeLossy(Fs.readFileSync(file))
  } catch {
    return ""
  }
}

/** A variable in a name, as in `env.${stage}.yml`, stands for any text. */
const referencedBy = (text: string, directory: string): ReadonlyArray<string> =>
  references.flatMap((pattern) => [...text.matchAll(pattern)])
    .flatMap(([, list = ""]) => list.replace(/\$\{[^{}]*\}/g, "*").match(/[^\s"',[\]]{2,}/g) ?? [])
    .flatMap((glob) => Fs.globSync(glob, { cwd: directory }))
    .filter((name) => !/^(?:package(?:-lock)?|tsconfig)\.json$/.test(Path.basename(name)))

interface Found {
  readonly name: string
  /** Whether only another file's reference shows that it holds variables. */
  readonly isReferenced?: true
}

const findBy = (name: string, directory: string): ReadonlyArray<Found> => {
  if (samples.test(name)) return []
  if (variableFiles.test(name)) return [{ name }]
  if (name === ".chalice") return [{ name: ".chalice/config.json" }]
  const isKnown = configurations.some((pattern) => pattern.test(name.toLowerCase()))
  if (!isKnown && !templateNames.test(name) && !scripts.test(name)) return []

  const text = textOf(Path.join(directory, name))
  const isConfiguration = isKnown || (!scripts.test(name) && templateText.test(text))
  if (!isConfiguration && !scripts.test(name)) return []

  const referenced = referencedBy(text, directory).map((each): Found => ({ name: each, isReferenced: true }))
  return isConfiguration && variableSection.test(text) ? [{ name }, ...referenced] : referenced
}

const find = (directory: string, isWanted: (found: Found) => boolean): ReadonlyArray<string> =>
  namesIn(directory).flatMap((name) => findBy(name, directory)).filter(isWanted)
    .map(({ name }) => Path.resolve(directory, name)).filter(FileTree.isFile).map((file) => Fs.realpathSync(file))

/** Returns real paths. A configuration without variables is not listed. */
export const list = (directory: string): ReadonlyArray<string> => find(directory, () => true)

/** Lists only the files that hold variables by their own name or content. */
export const listEvident = (directory: string): ReadonlyArray<string> =>
  find(directory, ({ isReferenced }) => isReferenced !== true)

/** Whether nothing shows that a package is deployed itself. A library may have an `app.json` as its data. */
export const isLibrary = (directory: string): boolean =>
  Fs.globSync(markers, { cwd: directory }).length === 0 &&
  Packages.manifestOf(directory).scripts?.["start"] === undefined &&
  list(directory).every((file) => Path.basename(file) === "app.json")
