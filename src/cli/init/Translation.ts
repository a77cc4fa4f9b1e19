/** Translates another platform's project into a `function.json`. None of its handlers runs. */
import { is } from "effect/Schema"
import * as Fs from "node:fs"
import { isBuiltin } from "node:module"
import * as Path from "node:path"
import * as Code from "../../platform/bundler/Code.ts"
import * as ConfigProgram from "../../platform/bundler/ConfigProgram.ts"
import * as FileTree from "../../platform/bundler/FileTree.ts"
import * as Packages from "../../platform/bundler/Packages.ts"
import * as Platforms from "../../platform/bundler/Platforms.ts"
import * as Syntax from "../../platform/bundler/Syntax.ts"
import * as Manifest from "../../platform/functions/Manifest.ts"
import type * as Config from "./Config.ts"
import { Draft } from "./Draft.ts"
import * as Google from "./Google.ts"
import * as Netlify from "./Netlify.ts"
import * as OpenFaas from "./OpenFaas.ts"
import * as Sam from "./Sam.ts"
import * as Serverless from "./Serverless.ts"
import * as Vercel from "./Vercel.ts"
import * as Wrangler from "./Wrangler.ts"

const translators: Record<Platforms.Id, (draft: Draft, marker: string, evaluated?: Config.Table) => void> = {
  vercel: Vercel.translate,
  netlify: Netlify.translate,
  cloudflare: Wrangler.translate,
  serverless: Serverless.translate,
  sam: Sam.translate,
  google: Google.translate,
  openfaas: OpenFaas.translate
}

/** What a handler's code may expect from its platform, and what it gets instead. */
const features: ReadonlyArray<readonly [use: RegExp, outcome: string]> = [
  [/\b(?:req\w*\.cf|context\.geo)\b|\b(?:cf-ipcountry|x-vercel-ip-\w+)\b/i, "the client's location is not provided"],
  [/\bclientContext\b/, "Netlify Identity is not provided, so no user is ever signed in"],
  [/\brequestContext\??\.authorizer\b/, "no authorizer runs, so requestContext.authorizer is undefined"],
  [/\bcf-access-\w+/i, "Cloudflare Access does not run, so clients can forge its headers"],
  [/\b(?:return|await)\s+fetch\(\s*(?:event\.)?req(?:uest)?\s*\)/, "there is no origin server for `$&` to reach"],
  [
    /\bsubtle\.timingSafeEqual\b|\bsubtle\.digest\(\s*(?:\{\s*name:\s*)?["']MD5["']|\bDigestStream\b/i,
    "`$&` is not provided"
  ],
  [/(?<=["'`])\/(?:var\/(?:task|openfaas)|home\/app|opt\/nodejs|workspace)\b/, "$& does not exist"],
  [/\bnext_run\b/, "a scheduled run has no next_run"],
  [/\bcaches\.(?:default|open)\b/, "the Cache API stores nothing"],
  [
    /\b(?:HTMLRewriter|DurableObject|WorkflowEntrypoint|WebSocketPair|streamifyResponse|__STATIC_CONTENT\w*)\b/,
    "$& is not provided"
  ],
  [
    /(?<=["'])(?:cloudflare:(?!workers)\w+|@netlify\/blobs|@vercel\/(?:kv|blob|postgres|edge-config))(?=["'])/,
    "$& needs its platform's service"
  ]
]

const relativePath = /\bprocess\.cwd\(|\b(?:readFile(?:Sync)?|createReadStream|static|resolve)\(\s*["'`][\w.]+[./]/

/** Lists what a module expects from its platform. */
const inspectModule = (draft: Draft, { file, text }: Code.Source): void => {
  const path = FileTree.relativeTo(draft.directory, file)
  for (const [use, outcome] of features) {
    const [found] = use.exec(text) ?? []
    if (found !== undefined) draft.note(path, outcome.replace("$&", () => found))
  }
  const roots = [...draft.roots].map((root) => Path.resolve(draft.directory, root))
  if (relativePath.test(text) && roots.some((root) => root !== draft.directory && FileTree.isInside(root, file))) {
    draft.note(path, "relative paths now start in the project's directory. Use __dirname to find the handler's files")
  }
}

/** A Worker in the service worker format reads its variables from globals. */
const globalsOf = ({ file, text }: Code.Source): ReadonlyArray<string> => {
  const names = [...new Set(text.match(/\b[A-Z][A-Z\d_]{2,}\b/g))].filter((name) => !(name in globalThis))
  const program = names.length === 0 ? undefined : Syntax.parse(text, file)
  return program === undefined ? [] : Syntax.freeVariables(program, names)
}

/** Lists what the handlers need that the project's settings do not show. */
const inspectCode = (draft: Draft): void => {
  const files = draft.routes.flatMap(({ blocked, file }) => file === undefined || blocked ? [] : draft.path(file))
  const [variables, missing] = [new Set<string>(), new Map<string, Set<string>>()]
  const isWorker = draft.routes.some(({ type }) => type === "cloudflare")
  for (const module of Code.reachedFrom(files)) {
    const { file, packages, text } = module
    inspectModule(draft, module)
    if (isWorker) { for (const name of globalsOf(module)) variables.add(name) }
    // Express reads this variable to decide whether clients see stack traces.
    if (packages.includes("express")) variables.add("NODE_ENV")
    for (
      const [, name = "", listed = ""] of text.matchAll(
        /\benv(?:\??\.|\[["']|\.get\(["'])([A-Z][A-Z\d_]+)\b|\{([^{}]{1,500})\}\s*=\s*(?:\w+\.)?env\b(?![.(])/g
      )
    ) {
      for (const each of `${name},${listed}`.match(/(?<=^|,)\s*\w+/g) ?? []) variables.add(each.trim())
    }
    const project = Packages.findUp(Path.dirname(file), "package.json") ?? draft.directory
    const { dependencies, devDependencies } = Packages.manifestOf(project)
    for (const name of packages.filter((each) => !isBuiltin(each)).map(Packages.nameOf)) {
      const isDeclared = name in { ...dependencies, ...devDependencies }
      // Lambda provides the AWS SDK, so projects do not declare it.
      if (Packages.locate(name, Path.dirname(file)) !== undefined || (!isDeclared && !/^@?aws-sdk\b/.test(name))) {
        continue
      }
      missing.set(project, (missing.get(project) ?? new Set()).add(isDeclared ? "" : ` ${name}`))
    }
  }
  for (const [project, names] of missing) {
    const manifest = FileTree.relativeTo(draft.directory, Path.join(project, "package.json"))
    draft.note(manifest, `Shoal installs no packages, so run \`npm install${[...names].join("")}\` in its directory`)
  }
  const isProduction = draft.routes.some(({ type }) => type === "vercel" || type === "google")
  if (isProduction && variables.has("NODE_ENV") && !draft.secrets.has("NODE_ENV") && !draft.env.has("NODE_ENV")) {
    draft.env.set("NODE_ENV", "production")
  }
  const noted = draft.notes.map(({ message }) => message).join(" ")
  const unset = [...variables].filter((name) =>
    !draft.env.has(name) && !draft.secrets.has(name) && !/^(?:NODE_ENV|PORT|ASSETS)$/.test(name) &&
    !noted.includes(`env.${name}`)
  )
  if (unset.length > 0) {
    draft.note("the handlers", `they read ${unset.sort().join(", ")}. Add any that they need to "env" or "secrets"`)
  }
}

type Found = readonly [Platforms.Found, ...Array<Platforms.Found>]

/** Uses the first of the `found` platforms that has handlers, or else the first one. `evaluated` is the first one's
 * configuration, if that is a program. */
const choose = (directory: string, found: Found, evaluated: Config.Table | undefined) => {
  const translate = (platform: Platforms.Found, config?: Config.Table) => {
    const draft = new Draft(directory)
    translators[platform.id](draft, platform.marker, config)
    return { platform, draft }
  }
  const first = translate(found[0], evaluated)
  const others = found.values().drop(1).filter(({ marker }) => !ConfigProgram.isProgram(marker))
  const { draft, platform } = first.draft.routes.length > 0
    ? first
    : others.map((each) => translate(each)).find((each) => each.draft.routes.length > 0) ?? first
  for (const { id, marker } of found.filter((each) => each !== platform)) {
    draft.note(marker, `is not applied. To translate it instead, delete function.json and pass --from ${id}`)
  }
  for (const file of platform.id === "openfaas" ? [] : Platforms.filesOf(draft.directory, platform.id)) {
    if (file !== platform.marker) draft.note(file, `is not applied, because ${platform.marker} is`)
  }
  if (!is(Manifest.FunctionName)(draft.fields.name)) draft.fields.name = undefined
  // Without routes, a deploy would warn that the file is not applied.
  if (draft.routes.length === 0 && /\.(?:toml|jsonc?)$/.test(platform.marker) && platform.id !== "google") {
    draft.excluded.push(platform.marker)
  }
  const { length } = draft.notes
  inspectCode(draft)
  // A handler that lacks something may fail to load. On its platform, that would not affect the others.
  if (
    draft.notes.length > length && new Set(draft.routes.flatMap(({ blocked, file }) => blocked ? [] : [file])).size > 1
  ) {
    draft.fields.independent = true
    draft.note(
      "function.json",
      `"independent" lets a deploy go on when a handler fails to load. Remove it once all do load`
    )
  }
  return { draft, platform }
}

export const make = (given: string, found: Found): Promise<ReturnType<typeof choose>> => {
  const [directory, [{ marker }]] = [Fs.realpathSync(given), found]
  const evaluation = ConfigProgram.isProgram(marker) ? ConfigProgram.run(Path.join(directory, marker)) : undefined
  return Promise.resolve(evaluation).then((evaluated) => choose(directory, found, evaluated))
}
