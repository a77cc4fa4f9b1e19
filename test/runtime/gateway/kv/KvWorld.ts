/** The real listener and link, in front of a store in memory whose responses a test can hold back. */
import type { ControlApi, GatewayApi } from "../../../../src/contract/LinkApi.ts"
import * as Manifest from "../../../../src/contract/Manifest.ts"
import * as KvLink from "../../../../src/contract/protocol/KvLink.ts"
import type * as KvNames from "../../../../src/contract/protocol/KvNames.ts"
import type * as SqlLink from "../../../../src/contract/protocol/SqlLink.ts"
import * as Channel from "../../../../src/os/Channel.ts"
import { KvAccess } from "../../../../src/runtime/gateway/kv/KvAccess.ts"
import * as Kv from "../../../../src/sdk/kv/Kv.ts"
import * as SimulatedClock from "../../../tools/SimulatedClock.ts"

const makeStore = () => {
  const namespaces = new Map<string, Map<string, KvLink.Found>>()
  let serial = 0
  return (operation: KvLink.Operation): ControlApi["kv"]["result"] => {
    const rows = namespaces.get(operation.namespace) ?? new Map<string, KvLink.Found>()
    namespaces.set(operation.namespace, rows)
    if (operation._tag === "List") {
      const { after = "", limit, prefix } = operation
      const keys = [...rows.keys()].filter((key) => key > after && key.startsWith(prefix)).sort().slice(0, limit)
      const listed = keys.map((key) => ({ key, metadata: rows.get(key)?.metadata }))
      return { _tag: "Page", keys: listed, next: keys[limit - 1] }
    }
    if (operation._tag === "Commit") return { _tag: "Written", version: `v.${serial++}` }
    const row = rows.get(operation.key)
    if (operation._tag === "Get") {
      const size = row?.value.length ?? 0
      return size > (operation.maxBytes ?? size) ? { _tag: "Oversized", size } : row ?? { _tag: "Missing" }
    }
    const version = `v.${serial++}`
    if (operation._tag === "Increment") {
      const count = Number(Buffer.from(row?.value ?? []).toString()) + operation.by
      rows.set(operation.key, { _tag: "Found", version, value: Buffer.from(String(count)) })
      return { _tag: "Written", version, count }
    }
    if (operation.ifVersion !== undefined && operation.ifVersion !== (row?.version ?? null)) {
      return KvLink.failure("condition-failed", "the version differs")
    }
    if (operation._tag === "Delete") rows.delete(operation.key)
    else if (operation._tag === "Put") {
      rows.set(operation.key, { _tag: "Found", version, value: operation.value, metadata: operation.metadata })
    }
    return { _tag: "Written", version }
  }
}

const echoDatabase = async ({ namespace }: SqlLink.Request): Promise<SqlLink.Done> => ({
  _tag: "Done",
  seq: 0,
  value: Buffer.from(namespace)
})

export const make = async (
  { query = echoDatabase }: Partial<Pick<ConstructorParameters<typeof KvAccess>[0], "query">> = {}
) => {
  const [link, control] = Channel.pair<ControlApi, GatewayApi>(setImmediate)
  const clock = await SimulatedClock.make()
  const logs: Array<unknown> = []
  const access = new KvAccess({
    link,
    clock,
    log: (entry) => void logs.push(entry),
    query,
    stamp: { id: "n1", bootId: 1 },
    mayRunInline: () => true
  })
  const apply = makeStore()
  const seen: Array<KvLink.Operation> = []
  const abandoned: Array<KvLink.Operation> = []
  const held: Array<(failure?: KvLink.Failure) => void> = []
  let isHeld = (_: KvLink.Operation): boolean => false
  /** Answers each waiting request if its key has changed. */
  const waiting = new Set<() => void>()
  control.handle({
    kvAwait: ({ key, namespace, version }, reply) => {
      const check = () => {
        const found = apply({ _tag: "Get", namespace, key }) as KvLink.Changed
        if (version !== (found._tag === "Found" ? found.version : null) && waiting.delete(check)) reply.end(found)
      }
      reply.onCancel = () => waiting.delete(check)
      waiting.add(check)
      check()
    },
    kv: (operation, reply) => {
      const { end } = reply
      reply.onCancel = () => abandoned.push(operation)
      seen.push(operation)
      if (isHeld(operation)) held.push((failure) => end(failure ?? apply(operation)))
      else end(apply(operation))
      if (operation._tag === "Put") { for (const check of waiting) check() }
    }
  })
  const instance = async (name: string, bindings: KvNames.Bindings = { KV: true }, transactions = true) => {
    const pass = await access.issue({
      name,
      version: "v1",
      limits: Manifest.defaults,
      options: { kv: bindings, ...!transactions && { transactions } }
    })
    const url = new URL(pass.env["SHOAL_KV_URL"] ?? "")
    const http = (method: string, path: string, body: RequestInit["body"] = null, headers: object = {}) =>
      fetch(url.origin + path, {
        method,
        body,
        duplex: "half",
        headers: { authorization: `Bearer ${pass.token}`, ...headers }
      })
    return { ...pass, http, url, kv: Kv.open("KV", pass.env) }
  }
  return {
    ...await instance("shop"),
    abandoned,
    clock,
    held,
    instance,
    logs,
    seen,
    waiting,
    hold: (selects: typeof isHeld) => void (isHeld = selects),
    release: (failure?: KvLink.Failure) => {
      isHeld = () => false
      for (const end of held.splice(0)) end(failure)
    },
    [Symbol.asyncDispose]: () => access.close()
  }
}
