/** Reads what a project declares for other tools, so that a deploy can name whatever Shoal does not apply. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Scripts from "../contract/Scripts.ts"
import * as TextFile from "../os/text/TextFile.ts"
import type { Bundled, Options } from "./Bundled.ts"
import { displayPath, fileError, listPaths, type Problem } from "./Diagnostic.ts"
import * as Entry from "./Entry.ts"
import * as Packages from "./Packages.ts"
import * as Platforms from "./Platforms.ts"
import * as Syntax from "./Syntax.ts"

/** The `app.json` fields of Heroku and Dokku, and the flags that replace them. */
const appFields = [
  ["scripts", "--release"],
  ["cron", "--schedule"],
  ["healthchecks", "--health"],
  ["env", "--env or --secret"],
  ["formation", "--process and --min-instances"],
  ["addons", "your own services"]
] as const

const ecosystemFiles = "{ecosystem,ecosystem.config,pm2,pm2.config}.{js,cjs,mjs,json,yml,yaml}"

const propertiesOf = (node: unknown): ReadonlyMap<string, unknown> =>
  new Map(
    Syntax.nodesOf(Syntax.isNode(node) && node.type === "ObjectExpression" ? node["properties"] : [])
      .map(({ key, value }) => [Syntax.keyOf(key) ?? "...", value])
  )

/** Parses a JavaScript or JSON file without running it, and returns its object literals, outermost first. */
const objectsIn = (file: string): ReadonlyArray<ReadonlyMap<string, unknown>> => {
  const text = TextFile.readSync(file) ?? ""
  const program = Syntax.parse(file.endsWith(".json") ? `(${text}\n)` : text, "declarations.js")
  const objects: Array<ReadonlyMap<string, unknown>> = []
  if (program !== undefined) Syntax.walk(program, (node) => objects.push(propertiesOf(node)))
  return objects.filter(({ size }) => size > 0)
}

/** Names a field and the keys in it. Values are left out, because they may be secret. */
const describeField = (name: string, value: unknown): string => {
  const keys = [...propertiesOf(value)].map(([key, inner]) => key === "dokku" ? describeField(key, inner) : key)
  return keys.length === 0 ? name : `${name} {${keys.join(", ")}}`
}

const describeAppJson = (file: string): string | undefined => {
  const [fields] = objectsIn(file)
  const found = appFields.filter(([name]) => fields?.has(name))
    .map(([name, flag]) => `${describeField(name, fields?.get(name))} (use ${flag})`)
  return found.length === 0 ? undefined : found.join(", ")
}

const describeEcosystem = (file: string): string => {
  const apps = objectsIn(file).filter((app) => app.has("script")).map((app) => {
    const fields = [...app].filter(([key]) => key !== "script" && key !== "name")
    const script = Syntax.text(app.get("script")) ?? "script"
    return `${script} with ${fields.map(([key, value]) => describeField(key, value)).join(", ") || "no settings"}`
  })
  return `${apps.join("; ") || "its apps and their settings"}. Put the server's command and arguments in a Procfile ` +
    `as "web: COMMAND", pass variables with --env, and run other apps with --process`
}

/** Returns a notice for each file in `project` whose settings are not applied, unless the deploy excludes the file. */
export const notices = (project: string, { command }: Bundled, { excluded = [] }: Options): ReadonlyArray<string> => {
  const scripts = Object.values(Packages.manifestOf(project).scripts ?? {}).join("\n")
  const named = [...scripts.matchAll(/\bpm2\b[^\n&;]*? ([\w./-]+\.(?:config\.[cm]?js|json|ya?ml))\b/g)]
  const runsPm2 = /\bpm2\b/.test(command ?? "")
  const ecosystems = runsPm2
    ? []
    : [...Fs.globSync(ecosystemFiles, { cwd: project }), ...named.map(([, name = ""]) => Path.normalize(name))]
  return [...new Set([...ecosystems, "app.json"])].flatMap((name) => {
    const file = Path.join(project, name)
    if (excluded.includes(file) || !Fs.existsSync(file)) return []
    const settings = ecosystems.includes(name) ? describeEcosystem(file) : describeAppJson(file)
    return settings === undefined ? [] : `${displayPath(file)} is not applied: ${settings}. ` +
      `To silence this warning, add "!${name}" to "files" in function.json`
  })
}

const hasScripts = (cwd: string): boolean =>
  Fs.globSync("{,*/,*/*/,*/*/*/}*.{js,cjs,mjs,ts}", { cwd, exclude: (path) => Path.basename(path) === "node_modules" })
    .length > 0

/** Names the files of other function platforms, unless the deploy excludes them. `bundled` is absent if it failed. */
export const ofPlatforms = (project: string, { directory, excluded = [] }: Options, bundled?: Bundled) =>
  Platforms.find(project, { isApp: bundled !== undefined, entry: bundled?.entry }).flatMap(
    ({ id, marker, name }): ReadonlyArray<Problem> => {
      const file = Path.join(project, marker)
      if (excluded.includes(file) || (id === "google" && bundled?.runtime === "process")) return []
      if (id === "cloudflare" && marker === "package.json" && bundled !== undefined) return []
      if (id === "openfaas" && bundled === undefined && !hasScripts(project)) {
        const remedy =
          `Run each function as a server that listens on $PORT, with a Procfile or "command" in function.json`
        return fileError(file, `is not applied: it has no JavaScript handler. ${remedy}`).problems
      }
      const condition = directory === undefined ? "" : " without function.json"
      const remedy = `run \`shoal init ${Scripts.quote(displayPath(project))}\`${condition}`
      const silence = id === "google" ? "" : ` To silence this, add "!${marker}" to "files" in function.json`
      const subject = id === "google" ? "is set up for Google Cloud" : `is not applied`
      return fileError(
        file,
        `${subject}. To carry over the routes, settings and schedules for ${name}, ${remedy}.${silence}`
      ).problems
    }
  )

/** PHP's built-in server ignores the files with which Apache denies access. Throws unless a router script replaces them. */
export const checkPhp = (project: string, { command }: Bundled, { excluded = [] }: Options): ReadonlyArray<string> => {
  const [, rest] = /\bphp\b[^;&|]*? -S +\S+([^;&|]*)/.exec(command ?? "") ?? []
  if (rest === undefined) return []
  const root = Path.join(project, /-t +(\S+)/.exec(rest)?.[1] ?? ".")
  const denied = Fs.globSync(["**/.htaccess", ".htaccess"], { cwd: root }).sort().map((name) => Path.join(root, name))
    .filter((file) =>
      !excluded.includes(Fs.realpathSync(file)) &&
      /^\s*(?:deny from|require (?:all denied|valid-user)|RewriteRule .*\[.*\bF\b)/im.test(
        TextFile.readSync(file) ?? ""
      )
    )
  const [first] = denied
  if (first === undefined) return []

  const directories = listPaths([...new Set(denied.map((file) => Path.dirname(file)))], 20)
  if (/\.php\b/.test(rest)) return [`\`php -S\` ignores .htaccess, so only the router script protects ${directories}`]
  throw fileError(
    first,
    `is ignored by \`php -S\`, so anyone could download the files in ${directories}. ` +
      "Serve only a public directory with -t DIRECTORY, or check each request in a router script. " +
      `If those files are public, add "!${Path.relative(project, first)}" to "files" in function.json`
  )
}

/** Explains why a Django project's static files will be missing. Heroku collects them in its build, and only Django's
 * development server serves them without help. */
export const djangoNotices = (project: string, { assets, command, options }: Bundled): ReadonlyArray<string> => {
  if (!command || /\brunserver\b/.test(command) || !Fs.existsSync(Path.join(project, "manage.py"))) return []
  const settings = Fs.globSync("*/{settings,settings/*,wsgi}.py", { cwd: project })
    .map((name) => TextFile.readSync(Path.join(project, name))).join("\n")
  if (!settings.includes("django.contrib.staticfiles") || options?.staticDirectory !== undefined) return []
  const [, root = "staticfiles"] = /^STATIC_ROOT\b.*["'](?:\.?\/)?([\w/-]+?)\/?["']/m.exec(settings) ?? []
  const isCollected = /\bcollectstatic\b/.test(command) ||
    assets?.listing.some(({ path }) => path.startsWith(`${root}/`))
  const collect = "run `python manage.py collectstatic` before each deploy"
  const remedy = /whitenoise/i.test(settings)
    ? !isCollected && collect
    : `set STATIC_ROOT to BASE_DIR / "public/static", ${collect}, and add "static": "public" to function.json`
  return remedy === false ? [] : [`Django's static files will not be served, unless another host has them: ${remedy}`]
}

/** Returns the Node.js versions that a function asks for, or undefined if it does not run on the node's Node.js. */
export const nodeRange = (folder: string, { command, entry, runtime }: Bundled, { procfile }: Options) => {
  const project = Packages.projectOf(folder)
  // The entry of a command that names no module is its package.json or function.json.
  const isScript = entry.endsWith("package.json") && !procfile?.has("web") && Entry.startScriptOf(project) !== undefined
  if (runtime === "static" || (entry.endsWith(".json") && !isScript) || /\/node\s/.test(command ?? "")) return undefined
  const range = Packages.manifestOf(project).engines?.node
  return typeof range === "string" ? range : "*"
}
