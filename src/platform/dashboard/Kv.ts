/** The key-value store's panel: its health and its namespaces. It is hidden until the store is used. */
import type * as Endpoints from "../api/Endpoints.ts"
import * as Address from "./Address.ts"
import type { Cluster } from "./Cluster.ts"
import { link, offsetPager, pageOf, pageSize, search } from "./Controls.ts"
import { type Child, type Element, h, small, withCode } from "./Dom.ts"
import * as Panel from "./Panel.ts"
import * as Resource from "./Resource.ts"
import type { Scope } from "./Scope.ts"
import { table } from "./Table.ts"
import * as Text from "./Text.ts"

type Status = Endpoints.Result<"GET /system/kv">
type Engine = Endpoints.Result<"GET /system/kv/engine">
type Namespace = Endpoints.Result<"GET /system/kv/namespaces">["namespaces"][number]

/** Each poll has the master survey the holders. */
const intervalMs = 10_000

const note = (text: string, kind = "quiet"): Element => h("p", { class: kind }, ...withCode(text))

/** Lists the worst problem first. */
const describeEmbedded = (status: Status): ReadonlyArray<Child> => {
  const { bytes, holders, maxBytes, obstacle, pause } = status
  const lacking = holders.filter(({ state }) => state !== "primary" && state !== "current").length
  const copies = `${lacking} of ${holders.length} copies ${lacking === 1 ? "is" : "are"} missing or incomplete.`
  const places = holders.map(({ node, state }) => `${node} (${state})`).join(", ")
  return [
    obstacle !== null && note(Text.sentence(obstacle), "alarm"),
    lacking > 0 && note(copies, 2 * lacking < holders.length ? "trouble" : "alarm"),
    pause !== undefined && note(Text.sentence(`writes are waiting: ${pause}`), "trouble"),
    holders.length > 0 && note(`${Text.size(bytes)} of ${Text.size(maxBytes)}, on ${places}`)
  ]
}

const describeEngine = (status: Status | undefined, engine: Engine | undefined): ReadonlyArray<Child> => [
  ...engine?.name === "postgres"
    ? [
      typeof engine.obstacle === "string" && note(Text.sentence(engine.obstacle), "alarm"),
      note(`In PostgreSQL at ${engine.database}`)
    ]
    : status === undefined
    ? []
    : describeEmbedded(status),
  engine?.move ? note(`Moving to the other engine: ${engine.move.phase}`, "trouble") : undefined
]

const row = ({ bytes, functions, keys, name }: Namespace, scope: Scope) => {
  const users = functions.length > 3 ? `${functions.length} functions` : functions.join(", ") || "no function"
  return [
    name,
    [link(name, Address.changing({ ...scope.address, namespace: name })), small(`used by ${users}`)],
    [Text.amount(keys)],
    [Text.size(bytes)]
  ] as const
}

export const view = ({ revision }: Cluster, scope: Scope): Child =>
  Panel.view({ label: "Key-value store", class: "jobs kv" }, () => {
    const { value: status } = Resource.read("GET /system/kv", {}, { intervalMs, revision })
    const { value: engine } = Resource.read("GET /system/kv/engine", {}, { intervalMs })
    const { namespaces: all = [] } = Resource.read("GET /system/kv/namespaces", {}, { intervalMs }).value ?? {}
    if (all.length === 0 && (status?.holders.length ?? 0) === 0) return []

    const filter = Address.get("namespace-name")?.trim().toLowerCase()
    const own = all.filter(({ functions, name }) =>
      functions.length === 0 ? scope.has(name) : functions.some(scope.has)
    )
    const found = own.filter(({ name }) => name.toLowerCase().includes(filter ?? "")).sort((a, b) => b.bytes - a.bytes)
    return [
      h(
        "header",
        {},
        h("h2", {}, "Key-value store"),
        (own.length > pageSize || filter !== undefined) && search("Find a namespace", "namespace-name", "namespaces")
      ),
      h("div", {}, ...describeEngine(status, engine)),
      table(["Namespace", "Keys", "Size"], pageOf("namespaces", found).map((each) => row(each, scope))),
      offsetPager("namespaces", found.length)
    ]
  })
