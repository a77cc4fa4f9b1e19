/** Names the data behind each of a Worker's bindings. As on Cloudflare, data belongs to a database, a bucket or a class,
 * so a binding can be renamed freely, and a class through a migration. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as TextFile from "../../os/text/TextFile.ts"
import type * as Config from "./Config.ts"
import type { Project, Settings, WranglerConfig } from "./Project.ts"

export interface Class {
  /** The name of its store, which is the class's first name. */
  readonly name: string
  readonly hasSql: boolean
}

/** Replays the history of the Durable Object classes. */
export const classesOf = ({ exports, migrations }: Pick<WranglerConfig, "exports" | "migrations">) => {
  const classes = new Map<string, Class>()
  const deleted: Array<string> = []
  for (const migration of migrations) {
    for (const name of migration.deleted_classes ?? []) {
      deleted.push(classes.get(name)?.name ?? name)
      classes.delete(name)
    }
    for (const { from, to } of migration.renamed_classes ?? []) {
      const renamed = classes.get(from) ?? { name: from, hasSql: true }
      classes.delete(from)
      classes.set(to, renamed)
    }
    const create = (name: string, hasSql: boolean): void => {
      // A new class must not get the data of an earlier one with its name.
      const isTaken = deleted.includes(name) || classes.values().some((each) => each.name === name)
      classes.set(name, { name: isTaken ? `${name}-${migration.tag}` : name, hasSql })
    }
    for (const name of migration.new_classes ?? []) create(name, false)
    for (const name of migration.new_sqlite_classes ?? []) create(name, true)
  }
  const declared = Object.entries(exports).filter(([, { type }]) => type === "durable-object")
  for (const [name, { state, storage }] of declared) {
    const [first = name] = declared.find(([, each]) => each.renamed_to === name) ?? []
    if (state === "deleted") deleted.push(name)
    else if (storage !== undefined) classes.set(name, { name: first, hasSql: storage === "sqlite" })
  }
  return { classes, deleted }
}

/** Wrangler's order: by leading number, and then as text. */
export const compareMigrations = (a: string, b: string): number => {
  const numberOf = (name: string): number => Number(/^\d+/.exec(name)?.[0] ?? Number.MAX_VALUE)
  const others = b.split("/")
  const at = a.split("/").findIndex((segment, index) => segment !== others[index])
  return numberOf(a.split("/")[at] ?? "") - numberOf(others[at] ?? "") || (a < b ? -1 : 1)
}

export interface Database extends Omit<Config.Database, "migrations"> {
  readonly directory: string
  readonly migrations: ReadonlyArray<{ readonly name: string; readonly sql: string }>
}

const readDatabase = (project: Project, binding: string, name: string): Database => {
  const declaredIn = (config: WranglerConfig) => config.d1_databases.find((each) => each.binding === binding)
  // A build copies the paths without the files.
  const config = declaredIn(project.source) === undefined ? project.config : project.source
  const { migrations_dir = "migrations", migrations_pattern, migrations_table = "d1_migrations" } =
    declaredIn(config) ?? {}
  const base = Path.dirname(config.configPath ?? "")
  const directory = Path.resolve(base, migrations_dir)
  const pattern = migrations_pattern === undefined
    ? "*.sql"
    : Path.relative(directory, Path.resolve(base, migrations_pattern))
  const migrations = Fs.globSync(pattern, { cwd: directory }).sort(compareMigrations).map((file) => {
    const sql = TextFile.decode(Fs.readFileSync(Path.join(directory, file)))
    if (sql === undefined) throw new Error(`${Path.join(directory, file)} is not UTF-8 text: save it as UTF-8`)
    return { name: file, sql }
  })
  return { binding, name, table: migrations_table, directory, migrations }
}

export interface Stores {
  readonly databases: ReadonlyArray<Database>
  /** The name of each R2 binding's store. */
  readonly buckets: ReadonlyMap<string, string>
  /** The entry of `"kv"` that each KV binding uses. */
  readonly namespaces: ReadonlyMap<string, string>
  readonly classes: ReadonlyMap<string, Class>
  readonly all: ReadonlyArray<Config.Store>
  readonly retired: ReadonlyArray<string>
}

/** Cloudflare's IDs, as opposed to the placeholders in a template. */
export const isNamespaceId = (id = ""): boolean => /^(?!(.)\1+$)[\da-f]{32}$/.test(id)

/** `kv` lists the key-value bindings that `function.json` declares. */
export const make = (project: Project, settings: Settings, kv: ReadonlyArray<string>): Stores => {
  const renamed = new Map(Object.entries(settings.renamed ?? {}))
  const stored = (name: string): string => renamed.get(name) ?? name
  const ofType = (wanted: string) => Object.entries(project.bindings).filter(([, { type }]) => type === wanted)
  const databases = ofType("d1").map(([name, each]) => readDatabase(project, name, stored(each.database_name || name)))
  const buckets = new Map(ofType("r2_bucket").map(([name, each]) => [name, stored(each.bucket_name || name)]))
  const namespaces = new Map(kv.map((name) => [name, stored(name)]))
  for (const [name, { id }] of ofType("kv_namespace")) {
    const [first = name] = ofType("kv_namespace").find(([, each]) => isNamespaceId(id) && each.id === id) ?? []
    if (!namespaces.has(name)) namespaces.set(name, stored(first))
  }
  const { classes, deleted } = classesOf(project.config)
  for (const [, { class_name: name = "", script_name: owner }] of ofType("durable_object_namespace")) {
    if (!classes.has(name) && [undefined, project.config.name].includes(owner)) {
      classes.set(name, { name, hasSql: true })
    }
  }
  for (const [name, each] of classes) classes.set(name, { ...each, name: stored(each.name) })
  const list = (kind: Config.Store["kind"], names: Iterable<string>) =>
    [...new Set(names)].map((name) => ({ kind, name }))
  const all = [
    ...list("d1", databases.map(({ name }) => name)),
    ...list("r2", buckets.values()),
    ...list("kv", namespaces.values()),
    ...list("do", classes.values().map(({ name }) => name))
  ]
  return { databases, buckets, namespaces, classes, all, retired: [...deleted.map(stored), ...settings.retired ?? []] }
}
