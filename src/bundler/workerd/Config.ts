/** The part of workerd's configuration that Shoal uses, and the plan that a deploy leaves for the launcher. */

/** The content of a deployed file. */
export interface Embed {
  readonly embed: string
}

/** A module or a binding: a name, and one field that gives its type and value. */
export interface Named {
  readonly name: string
  readonly [type: string]: unknown
}

export interface Worker {
  readonly modules?: ReadonlyArray<Named>
  readonly bindings?: ReadonlyArray<Named>
  readonly [setting: string]: unknown
}

export interface Service extends Named {
  readonly worker?: Worker
}

export interface Config {
  readonly services: ReadonlyArray<Service>
  readonly extensions: ReadonlyArray<{ readonly modules: ReadonlyArray<Named> }>
}

export const kinds = { d1: "database", r2: "bucket", do: "Durable Object class", kv: "key-value namespace" } as const

/** The name under which data is kept. */
export interface Store {
  readonly kind: keyof typeof kinds
  readonly name: string
}

export interface Migration {
  readonly name: string
  readonly file: string
  /** Set by the launcher, to record the migration without running it. */
  readonly isMarked?: boolean
}

export interface Database {
  readonly binding: string
  /** See `Store`. */
  readonly name: string
  /** The table that lists the applied migrations. */
  readonly table: string
  readonly migrations: ReadonlyArray<Migration>
}

/** The user's answer for a database whose history does not show which migrations have run. */
export interface Choices {
  /** The last migration that each database has had, as `NAME` or `DATABASE:NAME`. */
  readonly markApplied?: ReadonlyArray<string> | undefined
  readonly runMigrations?: boolean | undefined
}

/** The options of a `shoal d1` command. */
export interface CommandOptions extends Choices {
  /** Lets one statement of a query report the changes of its neighbors, which is much faster. */
  readonly sumsChanges?: boolean
}

export interface Plan extends Config {
  /** The first field of the file. Without it, `shoal d1` does not use the deployed launcher. */
  readonly revision?: 2
  readonly choices?: Choices
  readonly stores: ReadonlyArray<Store>
  /** The names of the stores that are no longer needed. */
  readonly retired: ReadonlyArray<string>
  readonly databases: ReadonlyArray<Database>
  readonly largeHeap: boolean
  readonly privateNetwork: boolean
}

export const launcherFile = "launcher.mjs"
/** Packages are uploaded apart from a project's own files, so all Workers share the binary's parts. */
export const binaryFile = "node_modules/workerd/workerd"
/** Written at each start. */
export const configFile = ".workerd.capnp"

/** The names of Shoal's own services. */
export const names = { app: "app", gate: "gate", d1: "d1:admin", kv: "kv:node", sync: "sync" } as const

const isList = (value: unknown): value is ReadonlyArray<unknown> => Array.isArray(value)

/** Formats a value in the text format of Cap'n Proto, whose strings have no Unicode escapes. */
export const formatValue = (value: unknown): string => {
  if (typeof value === "string") {
    const escaped = value.replace(
      /["\\]|[^ -\uffff]/g,
      (unit) => `\\x${unit.charCodeAt(0).toString(16).padStart(2, "0")}`
    )
    return `"${escaped}"`
  }
  if (isList(value)) return `[${value.map(formatValue).join(",\n")}]`
  if (typeof value !== "object" || value === null) return String(value)
  if ("embed" in value) return `embed ${formatValue(value.embed)}`
  const fields = Object.entries(value).filter(([, each]) => each !== undefined)
  return `(${fields.map(([name, each]) => `${name} = ${formatValue(each)}`).join(", ")})`
}

export const format = (config: Config & Readonly<Record<string, unknown>>): string =>
  `using Workerd = import "/workerd/workerd.capnp";\nconst config :Workerd.Config = ${formatValue(config)};\n`
