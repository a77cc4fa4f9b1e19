/** Translates a Worker's D1 databases into `"sql"` and `"migrations"`, so that a deploy applies Wrangler's files and no
 * others. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { listPaths } from "../../bundler/Diagnostic.ts"
import * as FileTree from "../../bundler/FileTree.ts"
import * as Secrets from "../../contract/options/Secrets.ts"
import * as Migrations from "../../platform/declaration/Migrations.ts"
import { defaultHistory } from "../../sdk/sql/Script.ts"
import type { Draft, Source } from "./Draft.ts"
import { because, type Setting } from "./Setting.ts"
import * as WranglerScripts from "./WranglerScripts.ts"

interface Database {
  readonly source: Source
  readonly binding: string
  /** Its name on Cloudflare. */
  readonly name: string | undefined
  readonly id: string | undefined
  readonly migrations: { readonly directory: string; readonly table: string } | undefined
}

/** Cloudflare's IDs, as opposed to the placeholders in a template. */
const isId = (id: string): boolean => /^(?![0-]+$)[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}$/i.test(id)

const isSame = (a: Database, b: Database): boolean =>
  a.id !== undefined && b.id !== undefined ? a.id === b.id : a.name !== undefined && a.name === b.name

/** Says how to create the tables of a database that has no migrations. */
export const adviseSchema = (draft: Draft, flags = ""): string => {
  const [schema = "FILE"] = [...draft.glob("{,*/,*/*/}{schema,init}*.sql"), ...draft.glob("{,*/}*.sql")]
  const command = `shoal sql query NAME --file ${schema}${flags}`
  return `has no migrations. Unless the Worker creates its tables, run \`${command}\` after the first deploy`
}

const readMigrations = (draft: Draft, setting: Setting): Database["migrations"] => {
  const given = setting.at("migrations_dir")
  const pattern = setting.at("migrations_pattern")
  const table = setting.at("migrations_table").text() ?? defaultHistory
  const path = Path.resolve(draft.directory, given.text() ?? "migrations")
  const directory = FileTree.relativeTo(draft.directory, path) || "."
  const written = pattern.text()
  const glob = written === undefined ? "*.sql" : FileTree.relativeTo(path, Path.resolve(draft.directory, written))
  if (!FileTree.isDirectory(path)) {
    if (given.exists) draft.note("todo", given, `${directory} does not exist. Once it does, run \`shoal init --force\``)
    return undefined
  }

  const theirs = new Set(Fs.globSync(glob, { cwd: path }))
  const ours = new Set(Migrations.list(path))
  if (theirs.size === 0 && ours.size > 0) return undefined

  const skipped = [...theirs.difference(ours)]
  const differing = [...ours.difference(theirs), ...skipped.filter((name) => !Migrations.isDown(name))]
  if (differing.length > 0) {
    draft.workerdNeeds.add("migrations that only Wrangler's rules select")
    const problem = `a handler takes *.sql and */migration.sql, and so differs from Wrangler about ${
      listPaths(differing.map((name) => Path.join(path, name)))
    }`
    const remedy = `Give the migrations a directory of their own, and set "migrations"`
    return draft.note("broken", pattern.exists ? pattern : setting, `no migration is applied: ${problem}. ${remedy}`)
  }
  if (skipped.length > 0) draft.note("changed", setting, `${skipped.join(", ")} would undo a migration, and is skipped`)
  if (!["*.sql", "*/migration.sql"].includes(glob)) {
    draft.note("changed", pattern, `a deploy now applies every *.sql and */migration.sql in ${directory}`)
  }
  return { directory, table }
}

const readDeclared = (draft: Draft, setting: Setting): ReadonlyArray<Database> => {
  const binding = setting.at("binding").text() ?? ""
  if (!Secrets.isName(binding)) return draft.drop(setting, `"${binding}" is not a valid binding name`) ?? []

  setting.ignore(because.local, "preview_database_id remote")
  const id = setting.at("database_id").text()
  const name = setting.at("database_name").text()
  const migrations = readMigrations(draft, setting)
  return [{ source: setting, binding, name, id: id !== undefined && isId(id) ? id : undefined, migrations }]
}

/** Wrangler has no migrations for a database that only `wrangler pages dev` is told about. */
const readScripts = (draft: Draft): ReadonlyArray<Database> =>
  WranglerScripts.readPages(draft).flatMap(({ file, flags }) =>
    flags.flatMap(([flag, value]) => {
      const [binding = "", name] = value.split("=")
      if (flag !== "--d1" || !Secrets.isName(binding) || draft.variables.explained.has(binding)) return []
      draft.variables.explained.add(binding)
      return [{ source: file, binding, name, id: undefined, migrations: undefined }]
    })
  )

/** Returns `"migrations"`, or undefined if a deploy finds the same files without it. */
const toSetting = (draft: Draft, all: ReadonlyArray<Database>): Draft["fields"]["migrations"] => {
  const entries = all.flatMap(({ binding, migrations }) => {
    if (migrations === undefined) return []
    return [[binding, migrations.table === defaultHistory ? migrations.directory : migrations] as const]
  })
  const found = Migrations.defaults.filter((name) => FileTree.isDirectory(draft.path(name)))
  const [first] = entries
  if (first === undefined) return found.length === 0 ? undefined : {}

  const [binding, directory] = first
  // An environment would inherit the setting of the top level.
  const isDefault = draft.stages.size === 0 && all.length === 1 && found.length === 1 && found[0] === directory &&
    !FileTree.isDirectory(draft.path(directory, binding))
  return isDefault ? undefined : Object.fromEntries(entries)
}

/** `bindings` are those of one database. */
const explain = (
  draft: Draft,
  bindings: ReadonlyArray<Database>,
  { hasOthers }: { readonly hasOthers: boolean }
): void => {
  const [first] = bindings
  if (first === undefined) return

  const { binding, name = "DATABASE", source } = first
  const flags = hasOthers ? ` --database ${binding}` : ""
  const steps =
    `\`wrangler d1 export ${name} --remote --output data.sql\` and \`shoal sql import NAME data.sql${flags}\``
  draft.note("todo", source, `${binding} starts empty. To copy its data, deploy, and then run ${steps}`)

  const directories = bindings.flatMap(({ migrations }) => migrations?.directory ?? [])
  const filled = new Set(directories.filter((each) => Migrations.list(draft.path(each)).length > 0))
  if (filled.size === 0) draft.note("todo", source, `${binding} ${adviseSchema(draft, flags)}`)
  else draft.note("changed", source, `each deploy applies the new files in ${[...filled].join(" and ")} to ${binding}`)
}

export const add = (draft: Draft, declared: Setting, { isPages }: { readonly isPages: boolean }): void => {
  const listed = declared.list().flatMap((each) => readDeclared(draft, each))
  const all = [...listed, ...isPages ? readScripts(draft) : []]
  if (all.length === 0) return

  // A shared name is the same for the whole cluster, so a second binding refers to the first one's database instead.
  const groups = Map.groupBy(all, (each) => all.find((other) => isSame(each, other))?.binding ?? each.binding)
  const targets = [...groups].flatMap(([first, group]) =>
    group.map(({ binding }) => [binding, binding === first || `./${first}`] as const)
  )
  draft.fields.sql = groups.size === all.length ? [...groups.keys()] : Object.fromEntries(targets)
  draft.fields.migrations = toSetting(draft, all)
  for (const group of groups.values()) explain(draft, group, { hasOthers: all.length > 1 })

  for (const directory of Migrations.defaults) {
    const isApplied = all.some(({ migrations }) => migrations?.directory === directory)
    if (isApplied || !FileTree.isDirectory(draft.path(directory))) continue
    if (Migrations.list(draft.path(directory)).length === 0) continue
    const setting = `"migrations": { "${all[0]?.binding}": "${directory}" }`
    draft.note("todo", directory, `is not applied. If its files are the database's migrations, set ${setting}`)
  }
}
