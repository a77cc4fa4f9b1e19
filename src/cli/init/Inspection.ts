/** Lists what a project's handlers expect from their platform, by reading their code. */
import { escape as escapeRegExp } from "effect/RegExp"
import { isBuiltin } from "node:module"
import * as Path from "node:path"
import type * as Code from "../../bundler/Code.ts"
import * as FileTree from "../../bundler/FileTree.ts"
import * as Packages from "../../bundler/Packages.ts"
import * as Syntax from "../../bundler/Syntax.ts"
import type { Draft } from "./Draft.ts"
import type { Level } from "./Notes.ts"

/** See `Code.reachedFrom`. */
export type Reach = (files: ReadonlyArray<string>) => ReadonlyArray<Code.Source>

/** What a handler's code may expect from its platform, and what it gets instead. */
const features: ReadonlyArray<readonly [use: RegExp, outcome: string, level?: Level]> = [
  [
    /\b(?:req\w*\.cf|context\.geo)\b|\b(?:cf-ipcountry|x-vercel-ip-\w+)\b/i,
    "the client's location is not provided",
    "changed"
  ],
  [/\bclientContext\b/, "Netlify Identity is not provided, so no user is ever signed in"],
  [/\brequestContext\??\.authorizer\b/, "no authorizer runs, so requestContext.authorizer is undefined"],
  [/\bcf-access-\w+/i, "Cloudflare Access does not run, so clients can forge its headers"],
  [/\b(?:return|await)\s+fetch\(\s*(?:event\.)?req(?:uest)?\s*\)/, "there is no origin server for `$&` to reach"],
  [
    /\bsubtle\.timingSafeEqual\b|\bsubtle\.digest\(\s*(?:\{\s*name:\s*)?["']MD5["']|\bDigestStream\b/i,
    "`$&` is not provided"
  ],
  [/\breadAtLeast(?=\()|\bmethod:\s*["']TRACE["']/, "`$&` is not provided"],
  [/(?<=["'`])\/(?:var\/(?:task|openfaas)|home\/app|opt\/nodejs|workspace)\b/, "$& does not exist"],
  [/\bnext_run\b/, "a scheduled run has no next_run", "changed"],
  [/\bcaches\.(?:default|open)\b/, "the Cache API stores nothing", "changed"],
  [/\bstageVariables\b/, "event.stageVariables is always null"],
  [
    /\b(?:HTMLRewriter|DurableObject|WebSocketPair|streamifyResponse|__STATIC_CONTENT\w*)\b/,
    "$& is not provided"
  ],
  [
    /(?<=["'])(?:cloudflare:(?!workers|workflows)\w+|@netlify\/blobs|@vercel\/(?:kv|blob|postgres|edge-config))(?=["'])/,
    "$& needs its platform's service"
  ]
]

/** The features that workerd provides. */
const inWorkerd =
  /timingSafeEqual|MD5|readAtLeast|TRACE|DigestStream|HTMLRewriter|DurableObject|WebSocketPair|cloudflare:(?:sockets|node)/i

const relativePath = /\bprocess\.cwd\(|\b(?:readFile(?:Sync)?|createReadStream|static|resolve)\(\s*["'`][\w.]+[./]/

/** Returns a test for the positions that only mention a feature: in a `typeof` test, or in the middle of a string, which
 * may hold a browser's code. */
const findMentions = (text: string, file: string): (at: number) => boolean => {
  const ranges: Array<readonly [start: number, end: number]> = []
  const program = Syntax.parse(text, file)
  if (program === undefined) return () => false
  Syntax.walk(program, ({ end, operator, start, type, value }) => {
    const isString = type === "TemplateElement" || (type === "Literal" && typeof value === "string")
    // A header's name, a path or a specifier begins its string.
    if (isString) ranges.push([start + 2, end])
    else if (operator === "typeof") ranges.push([start, end])
  })
  return (at) => ranges.some(([start, end]) => start <= at && at < end)
}

/** Lists what a module expects from its platform. */
const inspectModule = (draft: Draft, { file, text }: Code.Source): void => {
  const path = FileTree.relativeTo(draft.directory, file)
  let isMention: ((at: number) => boolean) | undefined
  for (const [use, outcome, level = "broken"] of features) {
    for (const { 0: found, index } of text.matchAll(new RegExp(use, `${use.flags}g`))) {
      const [need] = inWorkerd.exec(found) ?? []
      if (need !== undefined) draft.workerdNeeds.add(need === "DurableObject" ? "Durable Objects" : need)
      if (need !== undefined && draft.fields.workerd !== undefined) continue

      isMention ??= findMentions(text, file)
      if (!isMention(index)) draft.note(level, path, outcome.replace("$&", () => found))
    }
  }
  for (const [, name = "", from] of text.matchAll(/^import \* as ([\w$]+) from ["']([^"'\n]+)/gm)) {
    if (!new RegExp(`(?<![\\w$.])${escapeRegExp(name)}\\(`).test(text)) continue
    draft.note("broken", path, `a namespace import cannot be called, so write \`import ${name} from "${from}"\``)
  }
  const roots = [...draft.roots].map((root) => Path.resolve(draft.directory, root))
  if (relativePath.test(text) && roots.some((root) => root !== draft.directory && FileTree.isInside(root, file))) {
    draft.note(
      "broken",
      path,
      "relative paths now start in the project's directory. Use __dirname to find the handler's files"
    )
  }
}

/** A Worker in the service worker format reads its variables from globals. */
const globalsOf = ({ file, text }: Code.Source): ReadonlyArray<string> => {
  const names = [...new Set(text.match(/\b[A-Z][A-Z\d_]{2,}\b/g))].filter((name) => !(name in globalThis))
  const program = names.length === 0 ? undefined : Syntax.parse(text, file)
  return program === undefined ? [] : Syntax.freeVariables(program, names)
}

/** A call that only a storage or service binding has. Such a binding may exist only in Cloudflare's dashboard. */
const bindingCall =
  /\benv(?:\.|\[["'])(\w+)(?:["']\])?\??\.(?:prepare|batch|exec|get\w*|put|delete|list|head|idFrom\w+|send\w*|fetch|run|query|limit|write\w+)\(/g

const inspectBindings = (draft: Draft, { text }: Code.Source): void => {
  for (const [, name = ""] of text.matchAll(bindingCall)) {
    if (name === "ASSETS" || draft.variables.explained.has(name)) continue
    draft.variables.explained.add(name)
    draft.note(
      "broken",
      `env.${name}`,
      `is a binding that the project does not declare. If it is KV, add it to "kv". For D1, R2 or a Durable Object, ` +
        `declare it in wrangler.toml${draft.fields.workerd === undefined ? " and run `shoal init --force`" : ""}`
    )
  }
}

/** Lists the variables that a module reads. */
const variablesOf = (text: string): ReadonlyArray<string> => {
  const direct = text.matchAll(
    /\benv(?:\??\.|\[["']|\.get\(["'])([A-Z][A-Z\d_]+)\b|\{([^{}]{1,500})\}\s*=\s*(?:\w+\.)?env\b(?![.(])/g
  )
  return [...direct].flatMap(([, name = "", listed = ""]) => `${name},${listed}`.match(/(?<=^|,)\s*\w+/g) ?? [])
    .map((name) => name.trim())
}

const roleNote = "the AWS SDK no longer gets the function's role, so add AWS_ACCESS_KEY_ID and " +
  `AWS_SECRET_ACCESS_KEY to "secrets"`

const googleClient = /^(?:@google-cloud\/(?!functions-framework)|firebase-admin|googleapis|google-auth-library)/
const accountNote = "Google's client libraries no longer get the function's project and service account, so set " +
  "GOOGLE_CLOUD_PROJECT, and give them credentials from a secret"

const computedRead = /\benv(?:\[|\.get\()\s*[\w$`]/
const variableName = /(?<=\(\s{0,20}["'])[A-Z][A-Z\d]*_[A-Z\d_]+(?=["'])/g

const addLocalVariables = (draft: Draft, modules: ReadonlyArray<Code.Source>): void => {
  for (const [name, file] of draft.localVariables) {
    if (draft.variables.explained.has(name) || name === "NODE_ENV") continue
    if (modules.some(({ text }) => new RegExp(`\\b${name}\\b`).test(text))) draft.variables.add(file, name, undefined)
    else draft.note("todo", `${file}: ${name}`, `not found in the code. Add any that the Worker needs to "secrets"`)
  }
}

/** Lists what the handlers need that the project's settings do not show. */
export const inspect = (draft: Draft, reach: Reach): void => {
  const files = draft.routes.flatMap(({ blocked, file }) => file === undefined || blocked ? [] : draft.path(file))
    .concat(draft.modules.map((file) => draft.path(file)))
  const variables = new Set<string>()
  const missing = new Map<string, Set<string>>()
  const isWorker = draft.modules.length > 0 || draft.routes.some(({ type }) => type === "cloudflare")
  const isLambda = draft.routes.some(({ type }) => type?.startsWith("lambda"))
  const isGoogle = draft.routes.some(({ type }) => type === "google")
  const modules = reach(files).map((each) => ({ ...each, text: Syntax.withoutComments(each.text, each.file) }))
  addLocalVariables(draft, modules)
  // A helper may take a variable's name as its argument.
  const computesNames = modules.some(({ text }) => computedRead.test(text))
  for (const module of modules) {
    const { file, packages, text } = module
    inspectModule(draft, module)
    if (isWorker) inspectBindings(draft, module)
    const indirect = [...isWorker ? globalsOf(module) : [], ...computesNames ? text.match(variableName) ?? [] : []]
    for (const name of [...variablesOf(text), ...indirect]) variables.add(name)
    if (packages.some((name) => /^@?aws-sdk\b/.test(name))) {
      variables.add("AWS_REGION")
      if (isLambda) draft.note("broken", FileTree.relativeTo(draft.directory, file), roleNote)
    }
    if (isGoogle && packages.some((name) => googleClient.test(name))) {
      draft.note("broken", FileTree.relativeTo(draft.directory, file), accountNote)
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
    draft.note(
      "todo",
      manifest,
      `Shoal installs no packages, so run \`npm install${[...names].join("")}\` in its directory`
    )
  }
  if (draft.defaultRegion !== undefined && variables.has("AWS_REGION") && !draft.variables.has("AWS_REGION")) {
    draft.variables.add("", "AWS_REGION", draft.defaultRegion)
  }
  const unset = [...variables].filter((name) =>
    !draft.variables.has(name) && !draft.variables.explained.has(name) && !/^(?:NODE_ENV|PORT|ASSETS)$/.test(name)
  )
  if (unset.length > 0) {
    const caveat = computesNames ? ", and maybe more by computed names" : ""
    const bindings = isWorker ? `, and any KV namespace to "kv"` : ""
    draft.note(
      "todo",
      "the handlers",
      `they read ${unset.sort().join(", ")}${caveat}. Add any that they need to "env" or "secrets"${bindings}`
    )
  }
}
