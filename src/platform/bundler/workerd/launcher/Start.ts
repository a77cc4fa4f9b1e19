/** Prepares a start of workerd: checks the stores, applies migrations, and completes the configuration with what only the
 * node knows. The caller must hold the lock. */
import { hash } from "node:crypto"
import * as Fs from "node:fs"
import { rootCertificates } from "node:tls"
import * as KvNames from "../../../functions/protocol/KvNames.ts"
import { dataPath, syncVariable, variablePrefix } from "../../../functions/protocol/WorkerdLink.ts"
import * as Config from "../Config.ts"
import * as Databases from "./Databases.ts"
import * as History from "./History.ts"
import * as Migrations from "./Migrations.ts"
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
      network: { allow, tlsOptions: { trustBrowserCas: true, trustedCertificates: rootCertificates } }
    }
  ]
}

export const prepare = async (plan: Config.Plan, env: Environment): Promise<void> => {
  const { databases, extensions } = plan
  const history = History.read()
  const stores = History.extend(history.stores, plan)
  const services = servicesOf(plan, env)
  Staging.cleanUp()
  for (const kind of ["d1", "r2", "do"]) Fs.mkdirSync(`${dataPath}/${kind}`, { recursive: true })
  const migrations = hash("sha256", JSON.stringify(databases))
  if (migrations !== history.migrations) await Migrations.rehearse(plan)
  for (const database of migrations === history.migrations ? [] : databases) {
    for (const name of await Migrations.apply(plan, database)) {
      console.log(`applied the migration ${name} to ${database.name}`)
    }
  }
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
