/** Runs Wrangler on the project in the working directory, and writes `Project.outputs`. Wrangler changes its process, so
 * it gets one of its own. Every use of Wrangler's and Miniflare's unstable APIs is in this file.
 *
 * Miniflare never sees the project's code or variables, so neither runs here and `.dev.vars` cannot reach the result. */
import * as Fs from "node:fs"
import { createRequire } from "node:module"
import * as Path from "node:path"
import process from "node:process"
import * as SystemError from "../../os/SystemError.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import * as Config from "./Config.ts"
import { outputs, type Project, type Request, type Routes, type WranglerConfig } from "./Project.ts"
import * as Toolchain from "./Toolchain.ts"

interface Assets {
  readonly directory: string
  readonly [setting: string]: unknown
}

interface Wrangler {
  unstable_readConfig(args: object, options: object): WranglerConfig
  unstable_convertConfigBindingsToStartWorkerBindings(config: WranglerConfig): Project["bindings"]
  unstable_getMiniflareWorkerOptions(config: WranglerConfig): { readonly workerOptions: { readonly assets?: Assets } }
}

interface Miniflare {
  readonly Miniflare: new(options: object) => { readonly ready: Promise<unknown>; dispose(): Promise<void> }
  convertV4MiniflareOptions(options: object): object
}

const { isLocal, isPreview, output, settings, wrangler: home }: Request = JSON.parse(process.argv[2] ?? "")
const load = createRequire(Path.join(home, "package.json"))
const wrangler: Wrangler = load("wrangler")
const inOutput = (name: string): string => Path.join(output, name)

const flag = (name: string, value: string | undefined): ReadonlyArray<string> =>
  value === undefined ? [] : [`--${name}=${value}`]

const bundle = (...args: ReadonlyArray<string>): Promise<void> =>
  Toolchain.run(process.execPath, [
    Path.join(home, "wrangler-dist/cli.js"),
    ...args,
    `--outfile=${inOutput(outputs.form)}`,
    `--metafile=${inOutput(outputs.sources)}`
  ], ".")

type Built = Pick<Project, "routes" | "site"> & { readonly assets: Assets | undefined }

const buildWorker = async (config: WranglerConfig): Promise<Built> => {
  if (config.main === undefined) {
    throw new Error(`Wrangler's configuration has no "main". For a Pages project, set "pages_build_output_dir" in it`)
  }
  await bundle(
    "deploy",
    "--dry-run",
    ...settings.main === undefined ? [] : [config.main],
    ...flag("config", settings.config),
    ...Object.entries(isPreview ? config.previews?.define ?? {} : {}).map(([name, code]) => `--define=${name}:${code}`),
    // Without the flag, Wrangler would take CLOUDFLARE_ENV from the project's `.env`.
    ...flag("env", settings.environment ?? "")
  )
  // Other bindings may demand settings for local development.
  const local = { ...config, hyperdrive: [], containers: undefined }
  const { assets } = wrangler.unstable_getMiniflareWorkerOptions(local).workerOptions
  return { assets, site: assets?.directory, routes: undefined }
}

const readRoutes = (file: string): Routes => {
  const invalid = (cause?: unknown): Error =>
    new Error(`${file} must be JSON with lists of paths under "include" and "exclude"`, { cause })
  try {
    const { exclude = [], include }: Routes = JSON.parse(TextFile.readSync(file) ?? "")
    if ([include, exclude].every((rules) => rules.every((rule) => rule.startsWith("/")))) return { include, exclude }
  } catch (cause) {
    throw invalid(cause)
  }
  throw invalid()
}

/** The files that Pages does not upload. */
const unpublished = /^(?:_worker\.js|_routes\.json|functions|\.wrangler)$|(?:^|\/)(?:node_modules|\.git|\.DS_Store)$/

const buildPages = async (config: WranglerConfig, site: string): Promise<Built> => {
  if (!Fs.existsSync(site)) throw new Error(`${site} does not exist: build the site first`)
  const generated = inOutput("routes.json")
  await bundle(
    "pages",
    "functions",
    "build",
    `--build-output-directory=${site}`,
    `--output-routes-path=${generated}`,
    `--compatibility-date=${config.compatibility_date ?? Toolchain.newestDate}`,
    ...config.compatibility_flags.map((name) => `--compatibility-flag=${name}`)
  )
  const file = [Path.join(site, "_routes.json"), generated].find((path) => Fs.existsSync(path))
  const directory = inOutput("site")
  const filter = (path: string): boolean => !unpublished.test(Path.relative(site, path))
  await Fs.promises.cp(site, directory, { recursive: true, filter, mode: Fs.constants.COPYFILE_FICLONE })
  const fallback = Fs.existsSync(Path.join(site, "404.html")) ? "404-page" : "single-page-application"
  return {
    assets: { directory, assetConfig: { not_found_handling: fallback } },
    site,
    routes: file === undefined ? { include: ["/*"] } : readRoutes(file)
  }
}

/** Starts Miniflare with an empty Worker, to record the services that implement storage and assets. */
const recordServices = async (config: WranglerConfig, assets: Assets | undefined): Promise<void> => {
  const miniflare: Miniflare = load("miniflare")
  process.env["MINIFLARE_WORKERD_CONFIG_DEBUG"] = inOutput(outputs.services)
  process.chdir(output)
  const worker = {
    name: Config.names.app,
    modules: true,
    script: "export default {}",
    compatibilityDate: [config.compatibility_date ?? Toolchain.newestDate, Toolchain.newestDate].sort()[0],
    compatibilityFlags: config.compatibility_flags,
    d1Databases: ["D1"],
    r2Buckets: ["R2"],
    cacheAPI: false,
    assets
  }
  const options = {
    cf: false,
    host: "127.0.0.1",
    port: 0,
    resourcePersistencePath: inOutput("data"),
    workers: [worker]
  }
  const instance = new miniflare.Miniflare({
    ...miniflare.convertV4MiniflareOptions(options),
    enableDevRegistry: false
  })
  await instance.ready.finally(() => instance.dispose())
}

/** Wrangler would prefer the names of preview resources, which two stores may share. */
const withoutPreviews = (config: WranglerConfig): WranglerConfig => {
  const strip = (key: string): NonNullable<WranglerConfig["r2_buckets"]> =>
    JSON.parse(JSON.stringify(config[key], (name, value) => name.startsWith("preview_") ? undefined : value))
  return { ...config, kv_namespaces: strip("kv_namespaces"), r2_buckets: strip("r2_buckets") }
}

const readConfig = (env: string | undefined, useRedirectIfAvailable: boolean): WranglerConfig =>
  wrangler.unstable_readConfig(
    { config: settings.config && Path.resolve(settings.config), env },
    { useRedirectIfAvailable, hideWarnings: true }
  )

/** Unlike a Worker's deploy, a Pages deploy applies `env.production` by default, and its preview `env.preview`. */
const chooseEnvironment = (): string | undefined => {
  if (!isPreview && (settings.environment !== undefined || isLocal)) return settings.environment
  const { definedEnvironments = [], pages_build_output_dir: site = settings.pages } = readConfig(undefined, true)
  if (site === undefined) return settings.environment
  return definedEnvironments.find((name) => name === (isPreview ? "preview" : "production"))
}

const storeKinds = ["d1_databases", "r2_buckets", "kv_namespaces"] as const

/** Applies a Worker's `previews` block. The stores that it omits are kept, because a preview has its own data. */
const applyPreviews = (config: WranglerConfig): WranglerConfig => {
  const { previews } = config
  if (!isPreview || previews === undefined) return config

  const merge = <A extends object>(key: keyof A, base: ReadonlyArray<A> = [], own: ReadonlyArray<A> = []): Array<A> =>
    Array.from(Map.groupBy([...base, ...own], (each) => each[key]).values(), (group) => Object.assign({}, ...group))
  return {
    ...config,
    ...Object.fromEntries(storeKinds.map((kind) => [kind, merge("binding", config[kind], previews[kind])])),
    durable_objects: { bindings: merge("name", config.durable_objects?.bindings, previews.durable_objects?.bindings) },
    vars: previews.vars ?? {}
  }
}

/** Keeps the top-level stores and variables that an implicit `env.production` does not replace. A live version may
 * depend on them. `env.preview` keeps only the stores. */
const resolveConfig = (environment: string | undefined, useRedirect: boolean): WranglerConfig => {
  const config = readConfig(environment, useRedirect)
  if (environment === settings.environment) return applyPreviews(config)

  const top = readConfig(undefined, useRedirect)
  const taken = wrangler.unstable_convertConfigBindingsToStartWorkerBindings(config)
  const stores = storeKinds.map((kind) => {
    const inherited = top[kind]?.filter(({ binding }) => !Object.hasOwn(taken, binding)) ?? []
    return [kind, [...config[kind] ?? [], ...inherited]]
  })
  const vars = Object.entries(top.vars ?? {}).filter(([name]) => !isPreview && !Object.hasOwn(taken, name))
  return {
    ...config,
    ...Object.fromEntries(stores),
    vars: { ...Object.fromEntries(vars), ...config.vars },
    inheritedVars: vars.map(([name]) => name)
  }
}

const compile = async (): Promise<void> => {
  const environment = chooseEnvironment()
  const config = {
    ...resolveConfig(environment, true),
    ...settings.main !== undefined && { main: Path.resolve(settings.main) }
  }
  const usesVite = Fs.existsSync("package.json") &&
    Fs.readFileSync("package.json").includes(`"@cloudflare/vite-plugin"`)
  if (usesVite && settings.config === undefined && config.configPath === config.userConfigPath) {
    throw new Error(
      `it uses Cloudflare's Vite plugin, so run its build first, or set "workerd.config" in function.json`
    )
  }
  const source = config.userConfigPath === undefined ? config : resolveConfig(environment, false)
  const bindings = wrangler.unstable_convertConfigBindingsToStartWorkerBindings(withoutPreviews(config))
  const pages = settings.pages ?? config.pages_build_output_dir
  const { assets, ...built } = await (pages === undefined
    ? buildWorker(config)
    : buildPages(config, Path.resolve(pages)))
  await recordServices(config, assets)
  const project: Project = {
    config,
    source,
    bindings: { ...bindings, ...pages && { ASSETS: { type: "assets" } } },
    ...built
  }
  Fs.writeFileSync(inOutput(outputs.project), JSON.stringify(project))
}

await compile().then(() => process.exit(0), (cause: { readonly location?: Readonly<Record<string, string>> }) => {
  const { column, file, line } = cause.location ?? {}
  const place = file === undefined ? "" : `${file}:${line}:${column} `
  process.stderr.write(`${place}${SystemError.messageOf(cause)}\n`, () => process.exit(1))
})
