/** Reads the migrations of a function's SQL databases from its directory. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as FileTree from "../../bundler/FileTree.ts"
import * as Stores from "../../bundler/workerd/Stores.ts"
import type * as SqlLink from "../../contract/protocol/SqlLink.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import * as Script from "../../sdk/sql/Script.ts"
import type * as FunctionJson from "./FunctionJson.ts"

export interface Migrations {
  /** By binding. A database without migrations has no entry. */
  readonly plans: Readonly<Record<string, SqlLink.Plan>>
  /** The files and directories that were read. */
  readonly inputs: ReadonlyArray<string>
}

/** Wrangler's directory, and then Drizzle's. */
export const defaults: ReadonlyArray<string> = ["migrations", "drizzle"]
/** Prisma and Drizzle 1 give each migration a directory. */
const patterns = ["*.[sS][qQ][lL]", "*/migration.sql"]
const downFile = /(?:^|[._-])(?:down|undo)\.sql$/i
const downSection = /^--\s*(?:migrate:down|\+goose\s+down|\+migrate\s+down|down)\s*$/im
/** They travel as one request. */
const maxBytes = 6 * 1024 * 1024

/** Whether a file undoes a migration. */
export const isDown = (name: string): boolean => downFile.test(name)

/** Hidden files, such as those that macOS adds to an archive, do not match. */
export const list = (directory: string): ReadonlyArray<string> =>
  Fs.globSync(patterns, { cwd: directory }).filter((name) => !isDown(name)).sort(Stores.compareMigrations)

const readOne = (directory: string, name: string): SqlLink.Migration => {
  const file = Path.join(directory, name)
  try {
    const text = TextFile.decode(Fs.readFileSync(file))
    if (text === undefined) throw new Error("it is not UTF-8 text")
    if (downSection.test(text)) throw new Error("it has a section that undoes it, which would run too. Remove that")
    // Git may have changed the line endings, also inside a string.
    return { name, statements: Script.splitClosed(text.replace(/\r\n?/g, "\n")) }
  } catch (cause) {
    throw new Error(`cannot read the migration ${file}: ${SystemError.messageOf(cause)}`, { cause })
  }
}

const findDefault = (base: string, bindings: ReadonlyArray<string>, binding: string): string | undefined => {
  const candidates = defaults.map((name) => Path.join(base, name))
  const own = candidates.map((each) => Path.join(each, binding)).find(FileTree.isDirectory)
  const [shared, other] = candidates.filter((each) => FileTree.isDirectory(each) && list(each).length > 0)
  if (own !== undefined || shared === undefined) return own
  if (other === undefined && bindings.length === 1) return shared

  const setting = bindings.length === 1 ? `"${defaults[0]}"` : `{ "${binding}": "${Path.basename(shared)}" }`
  throw new Error(`it is unclear whether ${shared} is for ${binding}: set "migrations", such as ${setting}`)
}

/** `base` is the directory of `function.json`. Throws with the cause and the remedy. */
export const read = (
  base: string,
  bindings: ReadonlyArray<string>,
  setting: FunctionJson.Decoded["migrations"]
): Migrations => {
  if (typeof setting === "string" && bindings.length !== 1) {
    const remedy = bindings.length === 0 ? `add "sql"` : `write { "${bindings[0]}": ${JSON.stringify(setting)} }`
    throw new Error(`"migrations" names one directory, but there are ${bindings.length} databases: ${remedy}`)
  }
  const declared = typeof setting === "string" ? { [bindings[0] ?? ""]: setting } : setting
  const unknown = Object.keys(declared ?? {}).find((name) => !bindings.includes(name))
  if (unknown !== undefined) throw new Error(`"migrations" names ${unknown}, which is not under "sql"`)

  const plans: Record<string, SqlLink.Plan> = {}
  const inputs: Array<string> = []
  for (const binding of bindings) {
    const own = declared?.[binding]
    const { directory: given, table = Script.defaultHistory } = typeof own === "object" ? own : { directory: own }
    const directory = declared === undefined ? findDefault(base, bindings, binding) : given && Path.resolve(base, given)
    if (directory === undefined) continue
    if (!FileTree.isDirectory(directory)) throw new Error(`"migrations" names ${directory}, which is not a directory`)

    const names = list(directory)
    inputs.push(directory, ...names.map((name) => Path.join(directory, name)))
    // A new file starts without statements. Once it was recorded as applied, it could not be filled in.
    const migrations = names.map((name) => readOne(directory, name)).filter(({ statements }) => statements.length > 0)
    if (migrations.length > 0) plans[binding] = { table, migrations }
    if (Buffer.byteLength(JSON.stringify(plans[binding] ?? "")) > maxBytes) {
      throw new Error(
        `the migrations in ${directory} exceed ${maxBytes / 2 ** 20} MiB: load data with \`shoal sql import\``
      )
    }
  }
  return { plans, inputs }
}
