/** Assembles workerd's configuration from a project's Worker, Shoal's gate, and Miniflare's Workers for storage and
 * assets. Miniflare's services are taken by name, so none of its development endpoints is included. */
import * as WorkerdLink from "../../contract/protocol/WorkerdLink.ts"
import type * as Assets from "./Assets.ts"
import { type Config, type Named, names, type Service, type Worker } from "./Config.ts"
import type { Project } from "./Project.ts"
import type { Stores } from "./Stores.ts"
import * as Toolchain from "./Toolchain.ts"
import type { Embed } from "./Upload.ts"

const cache = "cache:0"
const site = {
  disk: "assets:storage:app",
  files: "assets:kv:app",
  server: "assets:assets-service:app",
  router: "assets:router:app"
}

export interface Parts {
  readonly project: Project
  readonly stores: Stores
  /** Miniflare's configuration. */
  readonly recorded: Config
  readonly code: Worker
  readonly usesWaitUntil: boolean
  /** The code of `GateMain`. */
  readonly gate: string
  readonly assets: Assets.Index | undefined
  readonly embed: Embed
}

const workerOf = ({ services }: Config, name: string): Worker => {
  const worker = services.find((each) => each.name === name)?.worker
  if (worker === undefined) throw new Error(`Miniflare has no service ${name}`)
  return worker
}

export const assetsOf = (recorded: Config): Assets.Index => {
  const bindingOf = (service: string, name: string): Named | undefined =>
    workerOf(recorded, service).bindings?.find((each) => each.name === name)
  return {
    manifest: Buffer.from(Object.values<number>(Object(bindingOf(site.server, "ASSETS_MANIFEST")?.["data"]))),
    files: JSON.parse(String(bindingOf(site.files, "ASSETS_REVERSE_MAP")?.["json"]))
  }
}

const embedModules = (modules: ReadonlyArray<Named>, embed: Embed): ReadonlyArray<Named> =>
  modules.map(({ esModule, name }) => ({
    name,
    // This comment names a path on the user's computer.
    esModule: embed(String(esModule).replace(/^\/\/# source(?:Mapping)?URL=.*$/gm, ""))
  }))

/** Copies one of Miniflare's Workers, replacing some of its bindings. Without the loopback, it logs its own errors. */
const borrow = ({ embed, recorded }: Parts, name: string, ...replaced: ReadonlyArray<Named>): Service => {
  const { bindings = [], modules = [], ...settings } = workerOf(recorded, name)
  const dropped = ["MINIFLARE_LOOPBACK", ...replaced.map((each) => each.name)]
  const kept = bindings.filter((each) => !dropped.includes(each.name))
  return { name, worker: { ...settings, modules: embedModules(modules, embed), bindings: [...kept, ...replaced] } }
}

const bind = (name: string, service: string, entrypoint?: string): Named => ({
  name,
  service: { name: service, entrypoint }
})

const disk = (kind: string): Service => ({
  name: `${kind}:storage`,
  disk: { path: `${WorkerdLink.dataPath}/${kind}`, writable: true }
})

const inStore = (name: string, store: string | undefined) => ({
  name,
  props: { json: JSON.stringify({ MINIFLARE_NAMESPACE: store }) }
})

const databasesOf = ({ databases }: Stores): ReadonlyArray<Named> =>
  databases.map(({ binding, name }) => ({
    name: binding,
    wrapped: {
      moduleName: "cloudflare-internal:d1-api",
      innerBindings: [{ name: "fetcher", service: inStore("d1:db:entry", name) }]
    }
  }))

const bindingsOf = ({ project: { bindings, config }, stores }: Parts): ReadonlyArray<Named> => [
  ...databasesOf(stores),
  ...[...stores.buckets].map(([name, store]) => ({ name, r2Bucket: inStore("r2:bucket:entry", store) })),
  ...[...stores.namespaces].map(([name, binding]) => ({
    name,
    kvNamespace: { name: names.gate, entrypoint: "kv", props: { json: JSON.stringify({ binding }) } }
  })),
  ...Object.entries(bindings).flatMap(
    ([name, { class_name: className, script_name: owner = config.name, type, value }]) => {
      if (type === "plain_text") return { name, text: value }
      if (type === "json") return { name, json: JSON.stringify(value) }
      if (type === "assets") return bind(name, site.server)
      return type === "durable_object_namespace" && owner === config.name
        ? { name, durableObjectNamespace: { className } }
        : []
    }
  )
]

const appOf = (parts: Parts): Service => {
  const { code, project: { config }, stores: { classes } } = parts
  const worker = {
    ...code,
    compatibilityDate: [config.compatibility_date ?? Toolchain.newestDate, Toolchain.newestDate].sort()[0],
    compatibilityFlags: workerOf(parts.recorded, `core:user:${names.app}`)["compatibilityFlags"],
    bindings: [...code.bindings ?? [], ...bindingsOf(parts)],
    cacheApiOutbound: { name: cache },
    // Tracing slows every call down, so only a Worker that may have tasks pays for it.
    ...parts.usesWaitUntil && { streamingTails: [{ name: names.gate, entrypoint: "invocations" }] },
    durableObjectStorage: { localDisk: "do:storage" },
    durableObjectNamespaces: [...classes].map(([className, { hasSql, name }]) => ({
      className,
      enableSql: hasSql,
      uniqueKey: encodeURIComponent(name)
    }))
  }
  return { name: names.app, worker }
}

const ownWorker = ({ embed, gate }: Parts, name: string, bindings: ReadonlyArray<Named>): Service => ({
  name,
  worker: {
    modules: [{ name: "gate.js", esModule: embed(gate) }],
    compatibilityDate: "2025-06-01",
    compatibilityFlags: ["service_binding_extra_handlers"],
    bindings
  }
})

const siteOf = (parts: Parts, { files, manifest }: Assets.Index): ReadonlyArray<Service> => [
  { name: site.disk, disk: { path: WorkerdLink.siteDirectory, allowDotfiles: true } },
  borrow(parts, site.files, { name: "ASSETS_REVERSE_MAP", json: parts.embed(JSON.stringify(files)) }),
  borrow(parts, site.server, { name: "ASSETS_MANIFEST", data: parts.embed(manifest) }),
  ...parts.project.routes === undefined ? [borrow(parts, site.router, bind("USER_WORKER", names.app))] : []
]

export const make = (parts: Parts): Config => {
  const { assets, embed, project: { routes }, recorded, stores } = parts
  const hasBuckets = stores.buckets.size > 0
  const gate = ownWorker(parts, names.gate, [
    bind("APP", names.app),
    ...assets === undefined ? [] : [bind("SITE", routes === undefined ? site.router : site.server)],
    ...routes === undefined ? [] : [{ name: "ROUTES", json: JSON.stringify(routes) }],
    ...hasBuckets ? [bind("BLOBS", "r2:storage"), bind("SYNC", names.sync)] : [],
    ...stores.namespaces.size === 0 ? [] : [bind("KV", names.kv)]
  ])
  const d1 = () => [
    disk("d1"),
    borrow(parts, "d1:db"),
    borrow(parts, "d1:db:entry"),
    ownWorker(parts, names.d1, databasesOf(stores))
  ]
  const r2 = () => [
    disk("r2"),
    borrow(parts, "r2:bucket", bind("MINIFLARE_BLOBS", names.gate, "blobs")),
    borrow(parts, "r2:bucket:entry")
  ]
  const shared = recorded.extensions.flatMap(({ modules }) => modules).filter(({ name }) =>
    name.startsWith("miniflare:")
  )
  return {
    services: [
      appOf(parts),
      gate,
      disk("do"),
      borrow(parts, cache),
      ...stores.databases.length > 0 ? d1() : [],
      ...hasBuckets ? r2() : [],
      ...assets === undefined ? [] : siteOf(parts, assets)
    ],
    extensions: [{ modules: embedModules(shared, embed) }]
  }
}
