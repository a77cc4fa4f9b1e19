/** Project rules that types and lint cannot express.
 *
 * Each rule takes a map from repository path to source text, so it can be tested in memory, and returns `path:
 * problem` strings. */
import * as Path from "node:path"
import { isEntry } from "../../src/build/Entries.ts"
import { childrenOf, isNode, type Node, parse } from "../../src/build/Source.ts"

export type Files = ReadonlyMap<string, string>
export type Rule = (files: Files) => ReadonlyArray<string>

const withoutGroup = (path: string): string => path.replace(/^(?:library|platform|runtime)\//, "")

const group = (name: string, members: string): ReadonlyArray<string> =>
  members.split(" ").map((folder) => `${name}/${folder}`)

/** The folders of `src`. Each may import itself and the folders before it. */
export const layout = [
  "os",
  ...group("library", "swim wire actor membership peers events cluster replicated stores hooks settings member"),
  ..."contract sdk bundler".split(" "),
  ...group("platform", "lazy stored catalog secrets tokens domains certificates placement volumes telemetry"),
  ...group(
    "platform",
    "rollout config jobs kv upgrade api workflows deploy declaration projects backup health admin dashboard"
  ),
  ...group("runtime", "mux executor gateway"),
  ..."testing node cli build".split(" ")
]
const folders = layout.map(withoutGroup)

/** Keeps code that runs in its own thread or process from loading the control plane. */
const isIsolatedFrom = (from: string, to: string): boolean =>
  from === "mux" || from === "executor" || from === "bundler"
    ? to !== "os" && to !== "contract" && to !== "sdk" && to !== "stored" && to !== "mux"
    : from === "gateway" && (to === "cluster" || to === "catalog")

/** The folders that may use Node.js APIs. Everything else also runs in the simulator. */
const platformFolders = [
  "os stored hooks settings member certificates/acme telemetry/otel config jobs/database upgrade/sources upgrade/drivers",
  "kv/database bundler declaration backup/offsite health/host executor gateway node cli build sdk/kv sdk/sql sdk/router sdk/workflow/plain testing/functions"
].join(" ").split(" ")

/** The public modules that add replicated state to the cluster manager. */
const clusterModules = new Set(["Roles", "Handover", "SharedMap"].map((name) => `src/library/cluster/${name}.ts`))

const longestFile = 600
const longestFunction = 69

const pureEffectModules = new Set(
  [
    "Array BigInt Boolean Brand ByteSize Chunk Combiner Cron Data DateTime Duration Equal Equivalence Exit Filter Function Hash",
    "HashMap HashSet Iterable Match MutableHashMap MutableHashSet MutableList Newtype NonEmptyIterable Number Option Order",
    "Ordering Pipeable Predicate Record Redacted Reducer RegExp Result Schema SchemaGetter SchemaIssue SchemaTransformation SemVer",
    "SemVerRange String Struct Tuple Types UndefinedOr"
  ].join(" ").split(" ")
)
const wireEffectModules = new Set(["Cause", "encoding/SchemaBinary"])
const ambientNames = new Set(
  "Date performance process crypto console fetch setTimeout setInterval setImmediate queueMicrotask".split(" ")
)

const inSrc = (files: Files): ReadonlyArray<readonly [string, string]> =>
  [...files].filter(([file]) => file.startsWith("src/"))

/** `src/library/swim/Swim.ts` becomes `swim/Swim.ts`. */
const shortPath = (file: string): string => withoutGroup(file.slice("src/".length))

const folderOf = (file: string): string => /^(\w+)\//.exec(shortPath(file))?.[1] ?? ""

const isLibrary = (file: string): boolean => /^src\/(?:library|os)\//.test(file)

const resolve = (file: string, specifier: string): string | undefined =>
  /^\.\.?\//.test(specifier) ? Path.posix.join(Path.posix.dirname(file), specifier) : undefined

/** Builds a rule that runs `check` on every import in src. */
const eachImport =
  (
    check: (at: { readonly file: string; readonly specifier: string; readonly lazy: boolean }) => string | undefined
  ): Rule =>
  (files) =>
    inSrc(files).flatMap(([file, text]) =>
      parse(text).imports.flatMap((found) => {
        const violation = check({ file, ...found })
        return violation === undefined ? [] : [`${file}: imports ${found.specifier}: ${violation}`]
      })
    )

const eachNode =
  (
    scope: (file: string) => boolean,
    check: (node: Node, file: string) => string | undefined
  ): Rule =>
  (files) =>
    [...files].filter(([file]) => scope(file)).flatMap(([file, text]) => {
      const source = parse(text)
      return source.nodes.flatMap((node) => {
        const violation = check(node, file)
        return violation === undefined ? [] : [`${file}: line ${source.lineOf(node)}: ${violation}`]
      })
    })

export const parses: Rule = (files) =>
  [...files].flatMap(([file, text]) => parse(text).errors.map((error) => `${file}: ${error}`))

/** `TestFunctions` runs the CLI as a separate process, and loads none of its code. */
const startsCli = (file: string, target: string): boolean =>
  file === "src/testing/functions/bundle/Build.ts" && target === "src/cli/main.ts"

export const direction: Rule = eachImport(({ file, lazy, specifier }) => {
  const target = resolve(file, specifier)
  if (target === undefined) return undefined
  const from = folderOf(file)
  if (target === "package.json" && from === "cli") return undefined
  if (!target.startsWith("src/")) return "src imports only src"
  const to = folderOf(target)
  if (isLibrary(file) && !isLibrary(target)) return "the library stands alone"
  if (clusterModules.has(file) && to === "replicated") return undefined
  if (clusterModules.has(target) && isLibrary(file)) return "the library imports the service, not its public module"
  if (from === to) return undefined
  if (to === "build") return "the build is not shipped"
  if (to === "testing") {
    return file === "src/cli/commands/Simulate.ts" && lazy
      ? undefined
      : "only cli/commands/Simulate.ts reaches testing, by import()"
  }
  if (startsCli(file, target)) return undefined
  if (from === "testing") return to === "node" || to === "cli" ? "testing runs without node and cli" : undefined
  if (from === "") return to === "cli" ? "the package does not contain the command" : undefined
  if (isIsolatedFrom(from, to)) return `${from} must not depend on ${to}`
  return to === "" || folders.indexOf(to) > folders.indexOf(from) ? `${from} comes before ${to}` : undefined
})

/** Forbids import cycles, including those that exist only in types or through `import()`. A module may still refer to
 * the `*Main.ts` file of a thread or process that it starts. */
export const cycles: Rule = (files) => {
  const found: Array<string> = []
  const visited = new Set<string>()
  const visit = (file: string, path: ReadonlyArray<string>): void => {
    if (path.includes(file)) {
      found.push(`${file}: an import cycle: ${[...path.slice(path.indexOf(file)), file].join(" -> ")}`)
    }
    if (visited.has(file)) return
    visited.add(file)
    const targets = parse(files.get(file) ?? "").imports
      .filter(({ lazy, specifier }) => !(lazy && specifier.endsWith("Main.ts")))
      .flatMap(({ specifier }) => resolve(file, specifier) ?? [])
    for (const target of new Set(targets)) visit(target, [...path, file])
  }
  for (const [file] of inSrc(files)) visit(file, [])
  return found
}

export const knownFolders: Rule = (files) =>
  inSrc(files).flatMap(([file]) => {
    const folder = folderOf(file)
    if (folder === "") return file === "src/index.ts" ? [] : [`${file}: must be in a subdirectory`]
    return layout.some((known) => file.startsWith(`src/${known}/`))
      ? []
      : [`${file}: ${folder} is not a known src directory`]
  })

export const platform: Rule = eachImport(({ file, specifier }) => {
  const folder = folderOf(file)
  if (specifier.startsWith("node:")) {
    return platformFolders.some((allowed) => shortPath(file).startsWith(`${allowed}/`))
      ? undefined
      : `node:* is limited to ${platformFolders.join(", ")}`
  }
  const mayLoadPlatform = /^(node|member|sdk\/effect|telemetry\/otel|upgrade\/sources)\//.test(shortPath(file))
  return specifier.startsWith("@effect/platform-node") && !mayLoadPlatform ? `not allowed in ${folder}` : undefined
})

/** Importing `node:http` also loads the `fetch` client. Only the adapter for users' HTTP servers may pay that cost. */
export const nodeHttp: Rule = eachNode(
  (file) => file.startsWith("src/") && file !== "src/runtime/executor/adapters/Listener.ts",
  ({ importKind, source, type }) =>
    type.startsWith("Import") && importKind !== "type" && isNode(source) && source["value"] === "node:http"
      ? "use os/net/NodeHttp.ts instead of importing node:http"
      : undefined
)

const pureRooms = [
  "src/library/swim/",
  "src/library/wire/",
  "src/library/cluster/state/",
  "src/contract/protocol/"
]

const isPure = (file: string, text: string): boolean =>
  pureRooms.some((room) => file.startsWith(room)) ||
  /\bPURE\./.test(parse(text).header)

export const pureImports: Rule = (files) =>
  eachImport(({ file, specifier }) => {
    if (!isPure(file, files.get(file) ?? "")) return undefined
    const target = resolve(file, specifier)
    if (target !== undefined) {
      const text = files.get(target)
      return text !== undefined && !isPure(target, text) ? "a pure module imports only pure modules" : undefined
    }
    const name = specifier.startsWith("effect/") ? specifier.slice("effect/".length) : ""
    if (wireEffectModules.has(name)) return folderOf(file) === "wire" ? undefined : "only wire may"
    return pureEffectModules.has(name) || name.startsWith("encoding/") ? undefined : "not a data module of Effect"
  })(files)

/** Pure modules receive time and randomness as inputs, and may not use clocks, timers, `Math.random` or `process`. */
export const pureGlobals: Rule = (files) =>
  eachNode((file) => file.startsWith("src/") && isPure(file, files.get(file) ?? ""), (node) => {
    const used = node.type === "MemberExpression" ? node["object"] : node["callee"]
    if (!isNode(used) || used.type !== "Identifier" || typeof used["name"] !== "string") return undefined
    const property = isNode(node["property"]) ? node["property"]["name"] : undefined
    const ambient = used["name"] === "Math" && property === "random" ||
      used["name"] === "DateTime" && typeof property === "string" && property.startsWith("now")
    return ambient || ambientNames.has(used["name"]) ? `a pure module does not use ${used["name"]}` : undefined
  })(files)

const poolFolder = "src/runtime/executor/pool/"
const realTimeNames = new Set("Date performance hrtime uptime setTimeout setInterval setImmediate".split(" "))
const realTimeModules = /^(?:node:)?(?:timers|perf_hooks)\b/

const nameOf = (node: unknown): string => isNode(node) && typeof node["name"] === "string" ? node["name"] : ""

/** Returns the name by which a node reaches the real clock or a real timer, if it does. */
const findRealTime = (node: Node): string | undefined => {
  const { imported, key, object, property, source, type } = node
  if (type === "Identifier") return realTimeNames.has(nameOf(node)) ? nameOf(node) : undefined
  if (type === "ImportSpecifier") return nameOf(imported) === "system" ? "Clock.system" : undefined
  // Node's own functions, such as `execFile`, set a real timer for this option.
  if (type === "Property") return nameOf(key) === "timeout" ? "a timeout option" : undefined
  if (isNode(source)) return realTimeModules.test(String(source["value"])) ? String(source["value"]) : undefined

  const member = `${nameOf(object)}.${nameOf(property)}`
  return member === "Clock.system" || member === "AbortSignal.timeout" ? member : undefined
}

/** Virtual time can drive the executor pool only if all of it uses the clock in its options. The system's clock
 * appears only as the default of that option. */
export const injectedClock: Rule = (files) =>
  inSrc(files).filter(([file]) => file.startsWith(poolFolder)).flatMap(([file, text]) => {
    const { lineOf, nodes } = parse(text)
    const isEntrance = file === `${poolFolder}ExecutorPool.ts`
    const defaults = nodes
      .filter(({ left, operator }) => operator === "??" && isNode(left) && nameOf(left["property"]) === "clock")
      .map(({ right }) => right)

    return nodes.flatMap((node) => {
      const found = isEntrance && defaults.includes(node) ? undefined : findRealTime(node)
      return found === undefined ? [] : [`${file}: line ${lineOf(node)}: use the pool's clock instead of ${found}`]
    })
  })

/** Programs written for earlier releases, which must not be edited. */
const kept = "test/compat/"

export const sizes: Rule = (files) =>
  [...files].filter(([file]) => !file.startsWith(kept)).flatMap(([file, text]) => {
    const { functions, lines } = parse(text)
    const long = lines > longestFile ? [`${file}: ${lines} lines, ${longestFile} is the most`] : []
    if (!file.startsWith("src/")) return long
    return long.concat(
      functions.filter(({ ownLines }) => ownLines > longestFunction).map(({ line, ownLines }) =>
        `${file}: line ${line}: a function of ${ownLines} own lines, ${longestFunction} is the most`
      )
    )
  })

export const headers: Rule = (files) =>
  inSrc(files).filter(([, text]) => parse(text).header.replaceAll("*", "").trim() === "").map(([file]) =>
    `${file}: opens without a comment`
  )

/** The gate waits for the next feature level, and a test holds the node to the contract. */
const unreached = ["src/platform/catalog/FeatureCheck.ts", "src/platform/stored/BundleContract.ts"]

/** Every file must be reachable from an entry point. Skipped if there is no `src/index.ts`. */
export const deadFiles: Rule = (files) => {
  if (!files.has("src/index.ts")) return []
  const reached = new Set([...[...files.keys()].filter(isEntry), ...unreached])
  for (const file of reached) {
    for (const { specifier } of parse(files.get(file) ?? "").imports) {
      const target = resolve(file, specifier)
      if (target !== undefined && files.has(target)) reached.add(target)
    }
  }
  return inSrc(files).filter(([file]) => !reached.has(file)).map(([file]) => `${file}: no entry reaches it`)
}

export const names: Rule = (files) =>
  inSrc(files).flatMap(([file]) => {
    const base = Path.posix.basename(file, ".ts")
    const folder = Path.posix.dirname(file).split("/")
    if (folder.some((part) => /^(utils?|types|helpers?|common|misc|shared|lib)$/i.test(part))) {
      return [`${file}: a folder is named after what it is about`]
    }
    if (base === "index" || base === "main") return []
    if (!/^[A-Z][A-Za-z0-9]*$/.test(base)) return [`${file}: not a PascalCase noun`]
    if (/^(Utils?|Types|Helpers?|Common|Misc|Runtime|Scheduler)$|(Utils?|Helpers?|Live|Impl)$/.test(base)) {
      return [`${file}: ${base} does not say what the module is`]
    }
    return []
  })

/** Returns the first identifier in a call chain, such as `it` in `it.effect.skip("…")`. */
const rootOf = (node: unknown): string | undefined => {
  if (!isNode(node)) return undefined
  if (node.type === "Identifier") return typeof node["name"] === "string" ? node["name"] : undefined
  if (node.type === "MemberExpression") return rootOf(node["object"])
  return node.type === "CallExpression" ? rootOf(node["callee"]) : undefined
}

const switchedOff = new Set(["skip", "only", "todo", "retry", "flakyTest"])
const isTestApi = (name: string | undefined): boolean => name !== undefined && /^(it|test|describe|suite)$/.test(name)

const testSwitch = (node: Node): string | undefined => {
  if (node.type === "MemberExpression" && isTestApi(rootOf(node)) && isNode(node["property"])) {
    const name = node["property"]["name"]
    return typeof name === "string" && switchedOff.has(name) ? `.${name}` : undefined
  }
  if (node.type !== "CallExpression" || !Array.isArray(node["arguments"]) || !isTestApi(rootOf(node))) return undefined
  const options = node["arguments"].filter(isNode).filter(({ type }) => type === "ObjectExpression")
  const keys = options.flatMap(({ properties }) => Array.isArray(properties) ? properties.filter(isNode) : [])
  const found = keys.map(({ key }) => isNode(key) ? key["name"] : undefined)
    .find((name) => typeof name === "string" && switchedOff.has(name))
  return typeof found === "string" ? `{ ${found} }` : undefined
}

/** Forbids skipped, focused and retried tests, and module mocks. */
export const wholeTests: Rule = eachNode((file) => file.startsWith("test/"), (node) => {
  const found = testSwitch(node)
  if (found !== undefined) return `${found}: every test runs, once, or is deleted`
  if (node.type !== "MemberExpression" || rootOf(node["object"]) !== "vi" || !isNode(node["property"])) {
    return undefined
  }
  return ["mock", "doMock"].includes(String(node["property"]["name"])) ? "vi.mock: fakes are layers" : undefined
})

/** Tests must wait for events, and measure speed in virtual time, CPU time or polls (`Waiting.ts`). Only tests of
 * real clusters may read the clock. */
export const patientTests: Rule = eachNode(
  (file) => file.endsWith(".test.ts") && !file.startsWith("test/system/e2e/"),
  (node) => {
    if (node.type !== "CallExpression" || !Array.isArray(node["arguments"])) return undefined
    const callee = node["callee"]
    if (isNode(callee) && callee.type === "MemberExpression" && isNode(callee["property"])) {
      const asked = `${rootOf(callee)}.${callee["property"]["name"]}`
      if (["performance.now", "Date.now"].includes(asked)) return `${asked}: a test does not read the clock`
    }
    if (!isTestApi(rootOf(callee))) return undefined
    const [, ...rest] = node["arguments"].filter(isNode)
    const limits = rest.some(({ type, value }) => type === "Literal" && typeof value === "number")
    const options = rest.filter(({ type }) => type === "ObjectExpression")
      .flatMap(({ properties }) => Array.isArray(properties) ? properties.filter(isNode) : [])
    const named = options.some(({ key }) => isNode(key) && key["name"] === "timeout")
    return limits || named ? "tests must use the global timeout" : undefined
  }
)

export const doubleCasts: Rule = eachNode(() => true, (node) => {
  const inner = node["expression"]
  return node.type === "TSAsExpression" && isNode(inner) && inner.type === "TSAsExpression"
    ? "a cast through another cast hides a wrong type"
    : undefined
})

export const packedTuples: Rule = eachNode(
  (file) => file.startsWith("src/"),
  ({ id, init, type }) => {
    if (type !== "VariableDeclarator" || !isNode(id) || !isNode(init)) return undefined
    const isPacked = id.type === "ArrayPattern" && init.type === "ArrayExpression" &&
      childrenOf(init).every((element) => element.type !== "SpreadElement")
    return isPacked ? "declare each value on its own line" : undefined
  }
)

/** How many fibers each file forks for a single request or step, or joins. Job workers catch their own defects. */
const unsupervisedForks: Readonly<Record<string, number>> = {
  "src/node/NodeBackground.ts": 1,
  "src/node/NodeProcess.ts": 2,
  "src/node/NodeShutdown.ts": 2,
  "src/node/storage/CloneGuard.ts": 1,
  "src/node/upgrade/OldPeers.ts": 1,
  "src/platform/admin/MemberRoutes.ts": 1,
  "src/platform/api/ProgressStream.ts": 1,
  "src/platform/catalog/Assets.ts": 1,
  "src/platform/catalog/CatalogWriter.ts": 3,
  "src/platform/catalog/Delivery.ts": 1,
  "src/platform/catalog/MasterCatchUp.ts": 2,
  "src/platform/certificates/acme/RenewalLoop.ts": 1,
  "src/sdk/workflow/effect/Replay.ts": 2,
  "src/sdk/workflow/effect/Run.ts": 2,
  "src/platform/jobs/JobRunner.ts": 2,
  "src/platform/jobs/Stalls.ts": 1,
  "src/platform/jobs/database/NodeJobStore.ts": 1,
  "src/platform/lazy/Lazy.ts": 1,
  "src/platform/placement/PlacementRpc.ts": 1,
  "src/platform/telemetry/stats/CallStats.ts": 1
}

/** A fiber that outlives its parent ends silently on a defect, unless `Background` runs it. */
export const supervision: Rule = (files) =>
  inSrc(files).filter(([file]) => /^src\/(?:contract|sdk|bundler|platform|node)\//.test(file)).flatMap(
    ([file, text]) => {
      const { lineOf, nodes } = parse(text)
      const forks = nodes.filter(({ property, type }) =>
        type === "MemberExpression" && isNode(property) && /^fork(?:Scoped|In|Detach)$/.test(String(property["name"]))
      )
      return forks.length > (unsupervisedForks[file] ?? 0)
        ? [`${file}: line ${forks.map(lineOf).join(", ")}: use Background.fork for a loop, or Background.once`]
        : []
    }
  )

/** `class X extends Context.Service<X, …>()("shoal/<area>/X")`, and the same for `Context.Reference`. A key is public,
 * so it keeps its area when its file moves. */
export const serviceKeys: Rule = (files) => {
  const taken = new Set<string>()
  return eachNode((file) => file.startsWith("src/"), (node) => {
    const call = node["superClass"] ?? node["init"]
    if (!isNode(call) || call.type !== "CallExpression" || rootOf(call) !== "Context") return undefined
    const key = Array.isArray(call["arguments"]) && isNode(call["arguments"][0])
      ? call["arguments"][0]["value"]
      : undefined
    const name = isNode(node["id"]) ? node["id"]["name"] : undefined
    if (typeof key !== "string" || typeof name !== "string") return undefined
    if (taken.has(key)) return `another service has the key ${key}`
    taken.add(key)
    // Effect 4.1 cannot import this reference of Effect's own.
    if (key === "effect/Supervisor") return undefined
    return new RegExp(`^shoal(/[a-z]+)+/${name}$`).test(key) ? undefined : `the key must be shoal/<area>/${name}`
  })(files)
}
