/** Translates a Cloudflare project that runs on workerd. Each deploy reads Wrangler's configuration, so only the
 * settings that concern the cluster go into `function.json`. */
import * as Project from "../../bundler/workerd/Project.ts"
import * as CloudflarePages from "./CloudflarePages.ts"
import * as Cron from "./Cron.ts"
import type { Draft } from "./Draft.ts"
import { because, type Setting } from "./Setting.ts"
import * as Wrangler from "./Wrangler.ts"
import * as WranglerDatabases from "./WranglerDatabases.ts"
import * as WranglerFlows from "./WranglerFlows.ts"
import * as WranglerScripts from "./WranglerScripts.ts"

/** The settings that a deploy applies. */
const applied = new Set(
  `main assets pages_build_output_dir compatibility_date compatibility_flags vars define alias rules build no_bundle minify
  keep_names tsconfig jsx_factory jsx_fragment base_dir find_additional_modules preserve_file_names migrations exports
  wasm_modules text_blobs data_blobs kv_namespaces d1_databases r2_buckets durable_objects`.split(/\s+/)
)

/** Those that it also applies from the `previews` block. */
const previewed = "vars define kv_namespaces d1_databases r2_buckets durable_objects".split(" ")

const r2Note = "starts empty, and Shoal cannot import objects. Only the Worker's own code can put them there"

const describeNeeds = (needs: ReadonlyArray<string>): string =>
  needs.length === 0 ? "" : `, because it uses ${needs.join(", ")}`

/** Explains the choice, and its cost. */
export const explain = (needs: ReadonlyArray<string>): string =>
  `the Worker runs on workerd${describeNeeds(needs)}. It has one instance, ` +
  "which lives on one node with its data, without failover, and needs about 100 MB of memory and 650 MB of disk. The " +
  "first deploy downloads Wrangler. For a handler on every node, run `shoal init --force --runtime handler` instead"

/** Warns a project that leaves workerd. */
export const leaving =
  "the Worker ran on workerd, and now runs as a handler, which cannot read the data in its volume. " +
  "If it has D1 data, the next deploy stops and prints the steps to move it. To stay on workerd, run " +
  "`shoal init --force --runtime workerd`"

const addDatabase = (draft: Draft, database: Setting): void => {
  const pattern = database.at("migrations_pattern").text() ??
    `${database.at("migrations_dir").text() ?? "migrations"}/*.sql`
  if (draft.glob(pattern).length === 0) draft.note("todo", database, WranglerDatabases.adviseSchema(draft))
}

const addBindings = (draft: Draft, { own }: Wrangler.Worker, needs: ReadonlyArray<string>): void => {
  for (const [name] of [...own.at("vars").entries(), ...own.at("define").entries()]) draft.variables.explained.add(name)
  for (const [key, setting] of own.entries().filter(([name]) => name === "assets" || !Wrangler.isPlain(name))) {
    const names = Wrangler.bindingsOf(setting.raw)
    for (const name of names) draft.variables.explained.add(name)
    const consumed = key === "queues"
      ? setting.at("consumers").list().flatMap((each) => each.at("queue").text() ?? [])
      : []
    const absent = applied.has(key)
      ? []
      : Project.services.includes(key) && setting.isOn
      ? [key]
      : [...names, ...consumed]
    if (absent.length > 0) {
      const without = JSON.stringify(absent)
      const problem = WranglerFlows.isFlow(key)
        ? `${key} run only in a handler, and this Worker runs on workerd${describeNeeds(needs)}`
        : `Shoal has no ${Wrangler.kindOf(key, setting)}`
      draft.drop(setting, `${problem}, so a deploy needs "without": ${without} under "workerd"`)
    } else if (Wrangler.isKv(key) && names.length > 0) draft.note("changed", setting, Wrangler.kvNote)
    else if (key === "r2_buckets" && names.length > 0) draft.note("todo", setting, r2Note)
  }
  for (const database of own.at("d1_databases").list()) addDatabase(draft, database)
}

/** Returns the site's directory, unless Wrangler's configuration names it. */
const addPages = (draft: Draft, { get }: Wrangler.Worker): string | undefined => {
  const declared = get("pages_build_output_dir")
  if (declared.exists) draft.publish(declared, declared.text() ?? "")
  else CloudflarePages.findSite(draft, "workerd.pages")
  const { static: site = "public" } = draft.fields
  draft.fields.static = undefined
  draft.modules.push(...draft.glob("functions/**/*.{js,mjs,jsx,ts,tsx}"), ...draft.glob(`${site}/_worker.js`))
  return declared.exists ? undefined : site
}

/** Sets no `workerd` field if Wrangler could not compile the project, as for a configuration from its first version. */
export const translate = (draft: Draft, file: string, needs: ReadonlyArray<string>): void => {
  const worker = Wrangler.open(draft, file)
  const { get, isPages, own, root } = worker
  // A script may pass the entry file to Wrangler as an argument.
  const isImplied = !isPages && !get("main").exists && get("compatibility_date").exists && !root.at("type").exists
  const implied = isImplied
    ? WranglerScripts.findMain(draft, file) ?? draft.findModule("src/index") ?? draft.findModule("index")
    : undefined
  const main = get("main").text() ?? implied
  if (worker.isScript || (!isPages && main === undefined)) return
  draft.fields.workerd = {
    environment: draft.stage,
    main: implied,
    pages: isPages ? addPages(draft, worker) : undefined
  }
  if (main !== undefined && draft.hasFile(main)) draft.modules.push(main)
  const site = get("assets").at("directory").text()
  const isBuilt = (main === undefined || draft.hasFile(main)) &&
    (site === undefined || site.includes("node_modules/") || draft.glob(`${site}/**`).length > 0)
  if (Wrangler.usesVite(draft) || (!isBuilt && !get("build").at("command").exists)) {
    draft.note("todo", file, "build the project before each deploy")
  }
  for (const cron of get("triggers").at("crons").texts()) draft.checkCron(get("triggers"), Cron.fromSundayFirst(cron))
  Wrangler.addSecrets(draft, worker)
  addBindings(draft, worker, needs)
  if (isPages) CloudflarePages.addScriptBindings(draft)
  Wrangler.addAccess(draft, worker)
  for (const each of new Set([own, root])) {
    for (const key of applied) each.at(key).use()
    for (const key of previewed) each.at("previews", key).use()
    each.ignore(because.label, "$schema name")
    each.ignore(because.account, Wrangler.accountFields)
    each.ignore(because.local, "dev")
  }
}
