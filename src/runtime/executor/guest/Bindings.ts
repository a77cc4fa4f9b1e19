/** Adds a function's key-value bindings and databases to its `env`. A function that has none never loads the client. */
import process from "node:process"
import * as KvNames from "../../../contract/protocol/KvNames.ts"
import * as RouterLink from "../../../contract/protocol/RouterLink.ts"
import type { Run, Shared } from "../../../sdk/kv/Client.ts"
import type * as Control from "../channel/Control.ts"
import * as FunctionScope from "./FunctionScope.ts"
import * as LogCapture from "./LogCapture.ts"

const extended = new WeakMap<object, object>()
const own = FunctionScope.local((): { bindings?: object; pristine?: object; token?: string; run?: Run } => ({}))
let shared: Shared | undefined

export const areDeclared = ({ env }: Control.StartHead): boolean =>
  env[KvNames.bindingsVariable] !== undefined && URL.canParse(env[KvNames.urlVariable] ?? "")

export const current = (state?: "pristine"): object | undefined => own()[state ?? "bindings"]

/** Lets a function's router find the bindings. A group must call it before it protects its shared objects. */
export const install = (): void => {
  if (!(RouterLink.bindings in process)) {
    Object.defineProperty(process, RouterLink.bindings, { value: current })
    const findClient = (token: string): Run | undefined => own().token === token ? own().run : undefined
    Object.defineProperty(process, RouterLink.kvClient, { value: findClient })
  }
}

export const provide = (env: Control.StartHead["env"], bindings: Readonly<Record<string, object>>): void => {
  own().bindings = bindings
  own().pristine = Object.fromEntries(Object.entries(bindings).map(([name, binding]) => [name, { ...binding }]))
  extended.set(env, { ...env, ...bindings })
}

export const callSignal = (): AbortSignal | undefined => LogCapture.currentCall.getStore()?.lifetime

/** Call it in the function's scope, before its code loads. */
export const open = async ({ env, memoryMb }: Control.StartHead): Promise<void> => {
  // A module that loaded in a member's scope would belong to that member.
  const [NodeBinding, { Client, makeShared }, { Quota }, { WatchClient }] = await FunctionScope.run(
    undefined,
    () =>
      Promise.all([
        import("../../../sdk/kv/NodeBinding.ts"),
        import("../../../sdk/kv/Client.ts"),
        import("../../../sdk/kv/Watch.ts"),
        import("../../../sdk/kv/WatchClient.ts")
      ])
  )

  const scope = FunctionScope.current()
  if (scope !== undefined) shared ??= FunctionScope.run(undefined, makeShared)
  const token = env[KvNames.tokenVariable] ?? ""
  const credentials = { url: new URL(env[KvNames.urlVariable] ?? ""), token }
  const client = new Client(credentials, shared)
  const watches = new WatchClient(credentials)
  for (const each of [client, watches]) scope?.resources.addClient(each)

  const names = env[KvNames.bindingsVariable]?.split(",") ?? []
  const quota = new Quota(memoryMb)
  const isDatabase = (name: string): boolean => KvNames.isDatabase(KvNames.findNamespace(env, name) ?? "")
  const loadSql = () => FunctionScope.run(undefined, () => import("../../../sdk/sql/SqlClient.ts"))
  const sql = names.some(isDatabase) ? new (await loadSql()).SqlClient(credentials) : undefined
  if (sql !== undefined) scope?.resources.addClient(sql)

  const make = (name: string) =>
    sql !== undefined && isDatabase(name)
      ? sql.open(name)
      : NodeBinding.make(name, { run: client.run, awaitChange: watches.sourceOf(name), callSignal, quota })
  const bindings = Object.fromEntries(names.map((name) => [name, make(name)]))
  Object.assign(own(), { token, run: client.run })
  provide(env, bindings)
  install()
}

/** Returns the `env` argument of the function's handlers. */
export const envOf = ({ env }: Control.StartHead): object => extended.get(env) ?? env
