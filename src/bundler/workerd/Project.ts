/** A project's resolved configuration, with Wrangler's field names. */

/** The `workerd` field of `function.json`. */
export interface Settings {
  readonly config?: string
  readonly environment?: string
  readonly main?: string
  readonly pages?: string
  readonly platform?: string
  readonly without?: ReadonlyArray<string>
  readonly renamed?: Readonly<Record<string, string>>
  readonly retired?: ReadonlyArray<string>
  readonly largeHeap?: boolean
  readonly privateNetwork?: boolean
}

export interface Binding {
  readonly type: string
  readonly value?: unknown
  readonly id?: string
  readonly database_name?: string
  readonly bucket_name?: string
  readonly class_name?: string
  readonly script_name?: string
}

export interface ClassMigration {
  readonly tag: string
  readonly new_classes?: ReadonlyArray<string>
  readonly new_sqlite_classes?: ReadonlyArray<string>
  readonly renamed_classes?: ReadonlyArray<{ readonly from: string; readonly to: string }>
  readonly transferred_classes?: ReadonlyArray<{ readonly to: string }>
  readonly deleted_classes?: ReadonlyArray<string>
}

export interface Export {
  readonly type: string
  readonly state?: string
  readonly storage?: string
  readonly renamed_to?: string
}

export interface WranglerConfig {
  readonly name?: string
  readonly main?: string
  readonly configPath?: string
  /** Differs from `configPath` if a build has generated the configuration. */
  readonly userConfigPath?: string
  readonly definedEnvironments?: ReadonlyArray<string>
  readonly targetEnvironment?: string
  /** The top-level variables that an implicit environment has kept. This field is not Wrangler's. */
  readonly inheritedVars?: ReadonlyArray<string>
  readonly pages_build_output_dir?: string
  readonly compatibility_date?: string
  readonly compatibility_flags: ReadonlyArray<string>
  readonly build: { readonly command?: string; readonly watch_dir?: string | ReadonlyArray<string> }
  readonly triggers: { readonly crons?: ReadonlyArray<string>; readonly events?: ReadonlyArray<unknown> }
  readonly migrations: ReadonlyArray<ClassMigration>
  readonly exports: Readonly<Record<string, Export>>
  readonly d1_databases: ReadonlyArray<{
    readonly binding: string
    readonly migrations_dir?: string
    readonly migrations_pattern?: string
    readonly migrations_table?: string
  }>
  readonly r2_buckets?: ReadonlyArray<{ readonly binding: string }>
  readonly kv_namespaces?: ReadonlyArray<{ readonly binding: string }>
  readonly vars?: Readonly<Record<string, unknown>>
  readonly define?: Readonly<Record<string, string>>
  readonly durable_objects?: { readonly bindings?: ReadonlyArray<{ readonly name: string }> }
  readonly previews?: Partial<WranglerConfig>
  readonly queues: { readonly consumers?: ReadonlyArray<{ readonly queue: string }> }
  readonly [setting: string]: unknown
}

/** The paths that go to the Functions of a Pages project. */
export interface Routes {
  readonly include: ReadonlyArray<string>
  readonly exclude?: ReadonlyArray<string>
}

export interface Project {
  readonly config: WranglerConfig
  /** The configuration that the user wrote. */
  readonly source: WranglerConfig
  readonly bindings: Readonly<Record<string, Binding>>
  /** The directory of the assets. */
  readonly site: string | undefined
  readonly routes: Routes | undefined
}

/** The argument of `CompileMain`. */
export interface Request {
  /** As under `wrangler pages dev`, a Pages project then has its top-level settings. */
  readonly isLocal: boolean
  /** Selects a Pages project's `env.preview`, or a Worker's `previews` block. */
  readonly isPreview: boolean
  readonly settings: Settings
  /** Wrangler's package directory. */
  readonly wrangler: string
  /** The directory for `outputs`. */
  readonly output: string
}

export const outputs = {
  project: "project.json",
  /** The form that Wrangler would upload to Cloudflare. */
  form: "worker.form",
  /** The bundler's list of source files. */
  sources: "sources.json",
  /** The configuration that Miniflare gives to workerd. */
  services: "services.json"
} as const

const supported = "plain_text json secret_text assets kv_namespace d1 r2_bucket wasm_module text_blob data_blob".split(
  " "
)

/** The settings that need one of Cloudflare's services, but are not bindings. */
export const services = ["site", "containers", "tail_consumers", "streaming_tail_consumers", "connect", "addresses"]

type Absent = readonly [name: string, kind: string]

/** Lists what Shoal does not provide: the name that accepts its absence, and a description. */
export const findAbsent = ({ bindings, config }: Project): ReadonlyArray<Absent> => [
  ...Object.entries(bindings).flatMap(([name, { script_name: owner = config.name, type }]): ReadonlyArray<Absent> => {
    if (type !== "durable_object_namespace") return supported.includes(type) ? [] : [[name, `${type} binding`] as const]
    return owner === config.name ? [] : [[name, `Durable Object of the Worker ${owner}`] as const]
  }),
  ...(config.queues.consumers ?? []).map(({ queue }) => [queue, "queue consumer"] as const),
  ...Object.entries(config.exports).flatMap(([name, { type }]) => type === "workflow" ? [[name, type] as const] : []),
  ...config.triggers.events?.length ? [["events", "trigger"] as const] : [],
  ...services.filter((name) => [config[name] ?? []].flat().length > 0).map((name) => [name, "setting"] as const)
]
