/** Prepares a start of workerd: checks the stores, applies migrations, and completes the configuration with what only the
 * node knows. The caller must hold the lock. */
import { hash, X509Certificate } from "node:crypto"
import * as Fs from "node:fs"
import { rootCertificates } from "node:tls"
import * as KvNames from "../../../contract/protocol/KvNames.ts"
import { warningPrefix } from "../../../contract/protocol/LogLines.ts"
import { dataPath, migrationNotice, syncVariable, variablePrefix } from "../../../contract/protocol/WorkerdLink.ts"
import * as SystemError from "../../../os/SystemError.ts"
import * as Config from "../Config.ts"
import * as Databases from "./Databases.ts"
import * as History from "./History.ts"
import * as Migrations from "./Migrations.ts"
import * as ReplayGuard from "./ReplayGuard.ts"
import * as Staging from "./Staging.ts"

type Environment = Readonly<Record<string, string | undefined>>

/** Only a full collection frees the native memory of a request, which V8 does not count. A small young generation makes
 * them frequent, which is slow if the heap is large. */
const v8FlagsOf = ({ largeHeap }: Config.Plan): ReadonlyArray<string> => [
  "--gc-global",
  "--min-semi-space-size=1",
  `--max-semi-space-size=${largeHeap ? 16 : 1}`
]

/** Values stay in the environment, so no secret is written to disk. They take precedence over Wrangler's `vars`. */
const withVariables = (service: Config.Service, variables: ReadonlyMap<string, string>): Config.Service => {
  const { bindings = [] } = service.worker ?? {}
  const taken = bindings.find((each) => variables.has(each.name) && !("text" in each || "json" in each))
  if (taken !== undefined) throw new Error(`${taken.name} is both a binding and a variable: remove the variable`)
  const added = [...variables].map(([name, variable]) => ({ name, fromEnvironment: variablePrefix + variable }))
  return {
    ...service,
    worker: { ...service.worker, bindings: [...bindings.filter(({ name }) => !variables.has(name)), ...added] }
  }
}

/** Logs a line that the deploy repeats. */
const announce = (text: string): void => console.log(JSON.stringify({ level: "warn", message: warningPrefix + text }))

/** As in Node.js, a file that cannot be used is only a warning. */
const readCertificates = (env: Environment): ReadonlyArray<string> => {
  const file = env[`${variablePrefix}NODE_EXTRA_CA_CERTS`]
  if (!file) return []
  try {
    const found = Fs.readFileSync(file, "latin1").match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g)
    if (found === null) throw new Error("it has no certificate in PEM format")
    return found.map((text) => new X509Certificate(text).toString())
  } catch (cause) {
    announce(`the file in NODE_EXTRA_CA_CERTS is ignored: ${SystemError.codeOf(cause) ?? SystemError.messageOf(cause)}`)
    return []
  }
}

const servicesOf = ({ privateNetwork, services }: Config.Plan, env: Environment): ReadonlyArray<Config.Service> => {
  const variables = Object.keys(env).filter((name) => name.startsWith(variablePrefix))
    .map((name) => name.slice(variablePrefix.length)).filter((name) => !name.startsWith("SHOAL_"))
  const store = URL.parse(env[variablePrefix + KvNames.urlVariable] ?? "")
  const complete = (service: Config.Service): Config.Service =>
    service.name === Config.names.app
      ? withVariables(service, new Map(variables.map((name) => [name, name])))
      : service.name === Config.names.gate
      ? withVariables(service, new Map([["KV_TOKEN", KvNames.tokenVariable]]))
      : service
  const allow = privateNetwork ? ["public", "private"] : ["public"]
  return [
    ...services.map(complete),
    ...store === null ? [] : [{ name: Config.names.kv, external: { address: store.host, http: {} } }],
    { name: Config.names.sync, external: { address: `unix:${env[syncVariable]}`, http: {} } },
    {
      name: "internet",
      network: {
        allow,
        tlsOptions: { trustBrowserCas: true, trustedCertificates: [...rootCertificates, ...readCertificates(env)] }
      }
    }
  ]
}

/** Checks every database before it changes the first. */
const migrate = async (plan: Config.Plan): Promise<void> => {
  const options = { ...plan.choices, isImport: false }
  const databases: Array<Config.Database> = []
  for (const database of plan.databases.filter(({ migrations }) => migrations.length > 0)) {
    databases.push(await Staging.stage(plan, database, (files) => ReplayGuard.check(files, database, options)))
  }
  await Migrations.rehearse({ ...plan, databases })

  for (const database of databases) {
    const { marked, migrations } = Migrations.classify(database, await Migrations.apply(plan, database))
    for (const [action, names] of Object.entries({ "marked as applied": marked, ran: migrations })) {
      // A deploy repeats a limited number of lines, and cuts long ones.
      for (const line of names.join(", ").match(/\S.{0,379}(?:,|$)/g) ?? []) {
        announce(`${migrationNotice}${database.name}: ${action} ${line}`)
      }
    }
    for (const name of migrations) console.log(`applied the migration ${name} to ${database.name}`)
  }
}

export const prepare = async (plan: Config.Plan, env: Environment): Promise<void> => {
  const { databases, extensions } = plan
  const history = History.read()
  const stores = History.extend(history.stores, plan)
  const services = servicesOf(plan, env)
  Staging.cleanUp()
  for (const kind of ["d1", "r2", "do"]) Fs.mkdirSync(`${dataPath}/${kind}`, { recursive: true })
  const migrations = hash("sha256", JSON.stringify(databases))
  if (migrations !== history.migrations) await migrate(plan)
  History.write({ stores, migrations })
  const sockets = [
    { name: "http", address: `${env["HOST"]}:${env["PORT"]}`, http: {}, service: { name: Config.names.gate } },
    ...databases.length === 0 ? [] : [Databases.listen()]
  ]
  Fs.writeFileSync(
    Config.configFile,
    Config.format({ services, extensions, sockets, v8Flags: v8FlagsOf(plan), structuredLogging: true })
  )
}
