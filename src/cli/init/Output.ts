/** Turns the translations of a project's stages into the text of one `function.json`. */
import * as Formatter from "effect/Formatter"
import * as Manifest from "../../contract/Manifest.ts"
import * as Declared from "../../sdk/workflow/plain/Declared.ts"
import * as Config from "./Config.ts"
import type { Draft } from "./Draft.ts"
import * as Notes from "./Notes.ts"

type Fields = Readonly<Record<string, unknown>>

/** The names of Shoal's secrets are shared by the cluster, so each environment needs its own. */
export const suffixOf = (stage: string): string => `_${stage.toUpperCase().replace(/\W/g, "_")}`

const fieldsOf = (draft: Draft): Fields => {
  const { headersForFiles, independent, redirectStatus, spa, stage, static: directory } = draft.fields
  const types = new Set(draft.routes.map(({ type }) => type))
  const [type] = types.size === 1 ? types : []
  const routes = draft.routes.map(({ type: own, ...route }) => type === undefined ? { ...route, type: own } : route)
  const site = directory === undefined
    ? {}
    : directory === "."
    ? { spa }
    : draft.isServer
    ? { static: directory }
    : { main: directory, spa }
  const { define, jsonEnv, kv, migrations, queues, sql, workerd, workflows } = draft.fields
  const routed = {
    type,
    kv,
    sql,
    migrations,
    workflows,
    queues,
    jsonEnv,
    define,
    stage,
    static: directory,
    spa,
    independent,
    routes
  }
  const { memoryMb = 0, ...limits } = draft.limits
  // A process has more memory by default than many functions declare.
  const isCovered = memoryMb <= (independent ?? directory ?? workerd ? Manifest.processMemoryMb : 0)
  const isScheduled = draft.schedules.length > 0 || routes.some(({ schedule }) => schedule !== undefined)
  return {
    blocked: draft.blockers.join("; "),
    workerd,
    ...workerd && { kv },
    runtime: draft.fields.runtime,
    keepDomainPrefix: draft.fields.keepDomainPrefix,
    ...routes.length === 0 ? site : routed,
    public: directory && draft.fields.public,
    private: directory === undefined ? [] : draft.hidden,
    redirectStatus,
    redirects: draft.redirects,
    headers: Object.fromEntries(draft.headers),
    headersForFiles: routes.length > 0 && draft.headers.size > 0 && headersForFiles,
    schedule: draft.schedules,
    // The attempts of a workflow's or a queue's job cover crashes.
    jobs: isScheduled && !Declared.hasJobs(draft.fields) ? { attempts: draft.attempts } : undefined,
    env: draft.variables.env,
    secrets: draft.variables.secrets,
    limits: isCovered ? limits : draft.limits,
    files: [...draft.included, ...draft.excluded.map((path) => `!${path}`)]
  }
}

/** The values that undo a top-level field. The other fields can only be replaced. */
const cleared: Fields = {
  spa: false,
  keepDomainPrefix: false,
  independent: false,
  redirectStatus: 301,
  routes: [],
  kv: [],
  sql: [],
  migrations: {},
  workflows: {},
  queues: {},
  jsonEnv: [],
  define: {}
}

/** These fields have a meaning even if they are empty. */
const isSet = (key: string, value: unknown): boolean =>
  key === "workerd" || key === "migrations" ? value !== undefined : Config.isSet(value)

/** An environment inherits everything but its variables, so it holds only what differs. */
const environmentOf = (stage: string, own: Fields, base: Fields, name: string): Fields => {
  const { env, secrets, ...rest } = { ...cleared, ...own }
  const differences = Object.entries(rest).flatMap(([key, value]) => {
    const isSame = isSet(key, value) ? JSON.stringify(value) === JSON.stringify(base[key]) : !isSet(key, base[key])
    const isImplied = !(key in own) && !(key in base)
    const written = value ?? cleared[key]
    return isSame || isImplied || written === undefined || written === "" ? [] : [[key, written] as const]
  })
  const references = Config.texts(secrets).map((each) => `${each}=@${each}${suffixOf(stage)}`)
  const slug = stage.toLowerCase().replace(/[^a-z0-9]+/g, "-").replace(/^-|-$/g, "")
  const fitted = `${name.slice(0, 40).replace(/-$/, "")}-${slug.slice(0, 22).replace(/-$/, "") || "stage"}`
  return {
    ...fitted !== `${name}-${stage}` && { name: fitted },
    ...Object.fromEntries(differences),
    env,
    ...references.length > 0 && { secrets: references }
  }
}

const inline = (value: unknown): string => Formatter.formatJson(value, { space: 1 }).replace(/\n */g, " ")

const formatValue = (value: unknown): string =>
  Array.isArray(value)
    ? `[\n${value.map((each) => `  ${inline(each)}`).join(",\n")}\n]`
    : Formatter.formatJson(value, { space: 2 })

export interface Translated {
  readonly draft: Draft
  readonly environments: ReadonlyMap<string, Draft>
  /** In order of importance. */
  readonly notes: ReadonlyArray<Notes.Note>
}

/** The notes outlast the terminal: the serious ones as `warnings`, and the rest as comments. */
export const format = ({ draft, environments, notes }: Translated, name: string, kept: Fields = {}): string => {
  const base = fieldsOf(draft)
  const hidden = Config.texts(kept["private"])
  const isSerious = ({ level, source }: Notes.Note): boolean => level === "broken" && source !== "function.json"
  const settings = {
    name,
    warnings: notes.filter(isSerious).map(Notes.lineOf),
    ...base,
    ...kept,
    private: [...Config.texts(base["private"]).filter((rule) => !hidden.includes(rule)), ...hidden],
    environments: Object.fromEntries(
      environments.entries().map(([stage, own]) => [stage, environmentOf(stage, fieldsOf(own), base, name)])
    )
  }
  const fields = Object.entries(settings).filter(([key, value]) =>
    key in kept ? value !== undefined : isSet(key, value)
  )
    .map(([key, value]) => `"${key}": ${formatValue(value)}`)
  const comments = Notes.sectionsOf(notes.filter(({ level }) => level !== "broken"), "- ")
    .map((section) => `${section.replace(/^/gm, "// ")}\n`)
  return `{\n${`${comments.join("")}${fields.join(",\n")}`.replace(/(?<=^|\n)/g, "  ")}\n}\n`
}
