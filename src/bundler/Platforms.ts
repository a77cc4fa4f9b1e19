/** Recognizes the projects of other function platforms. A deploy only names their files, and `shoal init` translates
 * them. */
import { escape as escapeRegExp } from "effect/RegExp"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as TextFile from "../os/text/TextFile.ts"
import * as HandlerGuess from "./HandlerGuess.ts"
import * as ApiDirectory from "./site/ApiDirectory.ts"

export const ids = ["cloudflare", "serverless", "sam", "openfaas", "netlify", "vercel", "google"] as const
export type Id = typeof ids[number]

export interface Found {
  readonly id: Id
  readonly name: string
  /** The file or directory that gives the platform away, relative to the project. */
  readonly marker: string
}

type Marker = readonly [glob: string, content?: RegExp]

const vercelTools = /"(?:@vercel\/node|@now\/node|vercel)"\s*:|\b(?:vercel|now) dev\b/
const faasProvider = /(?:^\s+|[{,]\s*)name:\s*["']?(?:open)?faas\b/m
/** Matches a module that starts no server and has no default export, but exports a listener by another name. */
const namedListener = new RegExp(
  String.raw`^(?![^]*(?:\.listen\(|\bexport default\b|\bmodule\.exports\s*=))(?:[^]*[\n;] ?)?` +
    String.raw`(?:(?:module\.)?exports\.|export (?:const|(?:async )?function) )(?!handler\b|default\b|[A-Z]+\b)\w+` +
    String
      .raw`(?::[\w. ]{1,100})?\s*(?:=\s*(?:async\s*)?(?:function\s*\w*\s*)?)?\(\s*_?req\w*(?::[\w. ]{1,100})?,\s*res`
)

/** The files that may hold the command that deploys a Google function. */
export const googleScripts = "{Makefile,*.sh,scripts/*.sh,cloudbuild.y*ml,.github/workflows/*.y*ml,{README,readme}.md}"

/** Matches a Worker in the service worker format. A browser's service worker is installed or activated. */
const fetchListener =
  /^(?![^]*(?:\bexport default\b|\bmodule\.exports\b|["'](?:install|activate)["']))(?:[^]*\n)?(?:self\.)?addEventListener\(\s*["']fetch["']/

/** The files that may be a Worker without a configuration file. */
export const isWorkerScript = (marker: string): boolean => /^(?:src\/)?(?:index|worker)\.[jt]s$/.test(marker)

const platforms: Record<Id, readonly [name: string, ...markers: ReadonlyArray<Marker>]> = {
  cloudflare: [
    "Cloudflare",
    ["wrangler.{json,jsonc,toml}"],
    [
      "functions/**/*.{js,ts}",
      /^export\s+(?:const|(?:async\s+)?function)\s+onRequest/m
    ],
    ["{,*/}_worker.js"],
    ["package.json", /\bwrangler\S* pages (?:deploy|publish|dev)\b/],
    ["{,src/}{index,worker}.{js,ts}", fetchListener]
  ],
  serverless: [
    "the Serverless Framework",
    ["serverless.{yml,yaml,json}"],
    ["serverless.{,c,m}{js,ts}", /\bprovider\b[^]*\bfunctions\b|\bfunctions\b[^]*\bprovider\b/]
  ],
  sam: ["AWS SAM", ["template.{yml,yaml,json}", /AWS::Serverless/], ["*.{yml,yaml}", /AWS::Serverless/]],
  openfaas: ["OpenFaaS", ["stack.{yml,yaml}", faasProvider], ["*.{yml,yaml}", faasProvider]],
  netlify: [
    "Netlify",
    ["netlify.toml"],
    ["netlify/{,edge-}functions"],
    ["functions/*.{js,mjs,ts}", /^(?:(?:module\.)?exports\.|export\s+(?:const|(?:async\s+)?function)\s+)handler\b/m]
  ],
  vercel: [
    "Vercel",
    ["{vercel,now}.json"],
    ["vercel.{,m}{js,ts}", /^export const config\b/m],
    ["api"],
    [".vercelignore"]
  ],
  google: [
    "Google Cloud",
    ["package.json", /@google-cloud\/functions-framework|gcloud (?:\w+ )?functions deploy/],
    // No other platform calls a listener by a name of the user's choice.
    ["{,src/}{index,function}.{js,mjs,ts}", namedListener],
    [googleScripts, /gcloud (?:\w+ )?functions deploy|deploy-cloud-functions/],
    [".gcloudignore"]
  ]
}

const matches = (file: string, content: RegExp): boolean =>
  Fs.statSync(file, { throwIfNoEntry: false })?.isFile() === true && Fs.statSync(file).size <= 2 ** 20 &&
  content.test(TextFile.decodeLossy(Fs.readFileSync(file)))

const expandBraces = (glob: string): ReadonlyArray<string> => {
  const [group, choices = ""] = /\{([^{}]*)\}/.exec(glob) ?? []
  return group === undefined
    ? [glob]
    : choices.split(",").flatMap((choice) => expandBraces(glob.replace(group, choice)))
}

/** Matches the entries of a directory at which a marker's glob may begin. Running every glob takes far longer. */
const beginnings: ReadonlyMap<string, RegExp> = new Map(
  Object.values(platforms).flatMap(([_, ...markers]) => markers).map(([glob]) => {
    const names = expandBraces(glob).map((each) => each.replace(/\/.*/, "").replaceAll("*", ".*"))
    return [glob, new RegExp(`^(?:${names.join("|")})$`, "is")]
  })
)

/** Like a glob, this finds nothing in a directory that cannot be read. */
const list = (directory: string): ReadonlyArray<string> => {
  try {
    return Fs.readdirSync(Path.resolve(directory))
  } catch {
    return []
  }
}

const markersOf = (directory: string, id: Id): IteratorObject<string> => {
  const [_, ...markers] = platforms[id]
  const exclude = (path: string): boolean => Path.basename(path) === "node_modules"
  const names = list(directory)
  const possible = markers.filter(([glob]) => names.some((name) => beginnings.get(glob)?.test(name)))
  return possible.values().flatMap(([glob, content]) =>
    Fs.globSync(glob, { cwd: directory, exclude }).sort().values()
      .filter((file) => content === undefined || matches(Path.join(directory, file), content))
  )
}

/** Lists a platform's configuration files, starting with the one that its tools prefer. */
export const filesOf = (directory: string, id: Id): ReadonlyArray<string> =>
  id === "google"
    ? []
    : [...new Set(markersOf(directory, id))].filter((file) =>
      file !== "package.json" && /\.(?:jsonc?|toml|ya?ml)$/.test(file)
    )

/** Returns a platform, with an empty marker if the project has none of its files. */
export const describe = (directory: string, id: Id): Found => {
  const [marker = ""] = markersOf(directory, id)
  return { id, name: platforms[id][0], marker }
}

/** Google's services for whole servers also use `.gcloudignore`. */
const isGoogleServer = (directory: string): boolean =>
  Fs.globSync("{app.yaml,Dockerfile,Procfile}", { cwd: directory }).length > 0 ||
  !matches(Path.join(directory, "package.json"), /^(?![^]*"start"\s*:)/)

const isPlainSite = (directory: string): boolean =>
  Fs.globSync("{,public/}index.html", { cwd: directory }).length > 0 &&
  !matches(Path.join(directory, "package.json"), /"start"\s*:/)

interface App {
  readonly isApp: boolean
  /** The file that a deploy runs. */
  readonly entry?: string | undefined
}

const importOf = (file: string): RegExp =>
  new RegExp(
    String.raw`\b(?:from|import|require)[\s(]*["']\.[^"']*/${escapeRegExp(Path.parse(file).name)}(?:\.\w+)?["']`
  )

/** Whether `entry` is a program of its own, and not the Worker in `script`, its build or one of its modules. */
const isOtherProgram = (entry: string, script: string): boolean =>
  !matches(entry, /\baddEventListener\(\s*["']fetch["']/) && !matches(entry, importOf(script)) &&
  !matches(script, importOf(entry)) && !HandlerGuess.isHelper(entry)

/** Whether a sign of Cloudflare belongs to something else: a browser's service worker, or a server's build for Pages. */
const isIncidental = (directory: string, marker: string, { entry, isApp }: App): boolean =>
  isWorkerScript(marker)
    ? Fs.globSync("{,public/,src/}index.html", { cwd: directory }).length > 0 ||
      (entry !== undefined && isOtherProgram(entry, Path.join(directory, marker)))
    : isApp && (marker === "package.json" || marker.endsWith("/_worker.js")) &&
      !matches(Path.join(directory, "package.json"), /"start"\s*:\s*"[^"]*\bwrangler\b/)

/** Another platform's configuration outweighs a script for Cloudflare. */
const isIndirect = ({ id, marker }: Found): boolean =>
  id === "cloudflare" && !/^(?:wrangler\.|functions\/)/.test(marker)

const hasVercelFunctions = (directory: string, isApp: boolean): boolean =>
  matches(Path.join(directory, "package.json"), vercelTools)
    ? ApiDirectory.modulesIn(directory).length > 0
    : !isApp && ApiDirectory.holdsFunctions(directory)

/** Many servers keep their own modules in `api` or `functions`, so in an app, those need other evidence. */
export const find = (directory: string, { entry, isApp }: App): ReadonlyArray<Found> =>
  ids.map((id) => describe(directory, id)).filter(({ id, marker }) =>
    marker === "api"
      ? hasVercelFunctions(directory, isApp)
      : marker !== "" && !(isApp && id === "netlify" && marker.startsWith("functions")) &&
        !(id === "cloudflare" && isIncidental(directory, marker, { entry, isApp })) &&
        (marker !== ".vercelignore" || (!isApp && isPlainSite(directory))) &&
        !(marker === ".gcloudignore" && isGoogleServer(directory))
  ).sort((a, b) => Number(isIndirect(a)) - Number(isIndirect(b)))

/** Lists the files that suggest a function project where `find` recognizes none, such as one in a subdirectory. */
export const findOthers = (directory: string): ReadonlyArray<string> => {
  const known =
    "{wrangler.{json,jsonc,toml},serverless.{yml,yaml,js,ts},netlify.toml,vercel.json,{template,stack}.{yml,yaml}}"
  const exclude = (path: string): boolean => Path.basename(path) === "node_modules"
  return Fs.globSync(`{,*/}${known}`, { cwd: directory, exclude }).sort()
}

const unsupported = {
  Supabase: ["supabase/functions/[!_]*/index.{ts,tsx,js,mjs}"],
  Deno: ["deno.{json,jsonc,lock}"],
  Azure: ["{,api/}host.json", "{,api/}{*/function.json,src/functions/*,function_app.py}"],
  Firebase: ["firebase.json"],
  "the AWS CDK": ["cdk.json"],
  SST: ["sst.config.ts"]
}

/** Names the functions of the platforms that are not translated. The first glob of each identifies the platform. */
export const findUnsupported = (cwd: string) =>
  Object.entries(unsupported).filter(([, globs]) => Fs.globSync(globs.slice(0, 1), { cwd }).length > 0).map((
    [name, globs]
  ) => ({
    files: Fs.globSync(globs, { cwd }).sort().slice(0, 200),
    message:
      `functions and settings for ${name} are not translated. Keep them there, or port the handlers to Node.js and list them under "routes" in function.json`
  }))
