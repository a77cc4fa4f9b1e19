/** Packs a Cloudflare project as an app that runs on workerd. The node needs neither Wrangler nor Miniflare. */
import { hash } from "node:crypto"
import * as Path from "node:path"
import * as Launch from "../../contract/Launch.ts"
import * as WorkerdLink from "../../contract/protocol/WorkerdLink.ts"
import * as Publication from "../../contract/Publication.ts"
import * as NativeTarget from "../../os/NativeTarget.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as AssetPack from "../AssetPack.ts"
import type { Bundled, Options } from "../Bundled.ts"
import { fileError } from "../Diagnostic.ts"
import * as ShippedCode from "../ShippedCode.ts"
import * as Assets from "./Assets.ts"
import * as Compilation from "./Compilation.ts"
import * as Config from "./Config.ts"
import * as ReplayGuard from "./launcher/ReplayGuard.ts"
import * as Project from "./Project.ts"
import * as Services from "./Services.ts"
import * as Stores from "./Stores.ts"
import * as Toolchain from "./Toolchain.ts"
import * as Upload from "./Upload.ts"

/** A process locks the data directory before opening it, and workerd inherits the lock. This also excludes the second
 * node that shares a disk during an upgrade. macOS has no `flock` program. */
const script = `set -e
exec 9<${WorkerdLink.dataPath}/.
lock() {
  if command -v flock >/dev/null; then flock "$@" 9; else perl -e 'exit !flock STDIN, @ARGV ? 6 : 2' -- "$@" <&9; fi
}
launcher() { NODE_OPTIONS= "$NODE" --disable-warning=ExperimentalWarning ${Config.launcherFile} "$@"; }
if [ $# = 0 ]; then
  lock
  launcher owner start
  exec ${Config.binaryFile} serve --experimental --verbose ${Config.configFile}
fi
if lock -n; then launcher owner "$@"; else launcher guest "$@"; fi
`

type Request = NonNullable<Options["workerd"]>

const checkSupport = (project: Project.Project, { without = [] }: Project.Settings): void => {
  const absent = Project.findAbsent(project).filter(([name]) => !without.includes(name))
  if (absent.length === 0) return
  const accepted = JSON.stringify([...without, ...absent.map(([name]) => name)])
  throw new Error(
    `Shoal does not provide ${absent.map(([name, kind]) => `${name} (${kind})`).join(", ")}. If the Worker can do ` +
      `without that, add "without": ${accepted} to "workerd" in function.json`
  )
}

const noticesOf = ({ config }: Project.Project): ReadonlyArray<string> =>
  (config.compatibility_date ?? "") <= Toolchain.newestDate ? [] : [
    `the Worker runs with the compatibility date ${Toolchain.newestDate}, which is the newest that this workerd supports`
  ]

const describeInherited = ({ config: { inheritedVars = [] } }: Project.Project): ReadonlyArray<string> =>
  inheritedVars.length === 0 ? [] : [
    `env.production lacks ${inheritedVars.join(", ")}, so their top-level values go live. ` +
    `To leave them out, as Cloudflare does, set "environment": "production" under "workerd" in function.json`
  ]

const describeStores = (stores: Stores.Stores): ReadonlyArray<string> => [
  ...stores.databases.map(({ migrations: { length }, name }) =>
    `d1: ${name} (${length || "no"} migration${length === 1 ? "" : "s"})`
  ),
  ...stores.all.filter(({ kind }) => kind === "r2").map(({ name }) => `r2: ${name}`),
  ...stores.classes.keys().map((name) => `durable object: ${name}`)
]

const compile = async (
  directory: string,
  { choices = {}, isLocal = false, isPreview = false, kv, onProgress, settings }: Request,
  options: Options
) => {
  const platform = settings.platform ?? NativeTarget.own()
  const { binary, wrangler } = await Toolchain.load(platform, { project: directory, onProgress })
  const { form, hasUnknownInputs, imported, inputs, modules, project, recorded } = await Compilation.run(directory, {
    settings,
    wrangler,
    isLocal,
    isPreview
  })
  checkSupport(project, settings)
  const files = new Map<string, AssetPack.Input>([[Config.binaryFile, { path: Config.binaryFile, source: binary }]])
  const add = (path: string, content: string | Uint8Array): string => {
    files.set(path, { path, bytes: Buffer.from(content), executable: false })
    return path
  }
  const embed: Upload.Embed = (content) => ({ embed: add(`modules/${hash("sha256", content).slice(0, 32)}`, content) })

  const { config: { main }, site } = project
  const assets = site === undefined
    ? undefined
    : Assets.select(Services.assetsOf(recorded), { ...options, site, project: directory, main, modules })
  if (assets !== undefined) add(Publication.fileName, JSON.stringify(assets.record))
  for (const file of assets?.plan.files ?? []) {
    const path = `${WorkerdLink.siteDirectory}/${file}`
    files.set(path, { path, source: Path.join(site ?? "", file) })
  }

  const stores = Stores.make(project, settings, kv)
  const gate = await ShippedCode.of(new URL("./gate/GateMain.ts", import.meta.url))
  const plan: Config.Plan = {
    revision: 2,
    choices,
    ...Services.make({ project, stores, recorded, ...await Upload.read(form, embed), gate, assets, embed }),
    stores: stores.all,
    retired: stores.retired,
    databases: stores.databases.map(({ directory: _, migrations, ...database }) => ({
      ...database,
      migrations: migrations.map(({ name, sql }) => ({ name, file: embed(sql).embed }))
    })),
    largeHeap: settings.largeHeap === true,
    privateNetwork: settings.privateNetwork === true
  }
  ReplayGuard.validate(plan.databases, choices)

  const launch: Launch.Launch = {
    command: ["/bin/sh", add(WorkerdLink.script, script)],
    isWorkerd: true,
    directories: [WorkerdLink.siteDirectory]
  }
  add(WorkerdLink.planFile, JSON.stringify(plan))
  add(Config.launcherFile, await ShippedCode.of(new URL("./launcher/LauncherMain.ts", import.meta.url)))
  const entry = add(Launch.fileName, JSON.stringify(launch))
  const migrations = stores.databases.flatMap((each) =>
    each.migrations.map(({ name }) => Path.join(each.directory, name))
  )
  const schema = hash("sha256", JSON.stringify(plan.databases)).slice(0, 16)
  return {
    assets: AssetPack.pack({ source: directory, entry, files: [...files.values()] }),
    options: { workerd: { version: Toolchain.workerdVersion, platform, schema } },
    worker: {
      crons: project.config.triggers.crons ?? [],
      kv: [...stores.namespaces.values()],
      vars: Object.keys(project.config["vars"] ?? {}),
      hasObjects: stores.classes.size > 0
    },
    plan: {
      stores: describeStores(stores),
      environment: project.config.targetEnvironment,
      ...assets && { public: assets.plan }
    },
    hasUnknownInputs,
    inputs: [...inputs, ...imported, ...stores.databases.map((each) => each.directory), ...migrations],
    notices: [...assets?.notices ?? [], ...noticesOf(project), ...describeInherited(project)]
  }
}

export const pack = async (directory: string, request: Request, options: Options): Promise<Bundled> => ({
  ...await compile(directory, request, options).catch((cause: unknown) => {
    throw fileError(directory, `cannot be compiled for workerd: ${SystemError.messageOf(cause)}`)
  }),
  runtime: "process",
  reason: `function.json selects workerd`,
  entry: Path.join(directory, "function.json"),
  style: "framework",
  code: new Uint8Array(0),
  warnings: []
})
