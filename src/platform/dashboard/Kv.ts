/** The key-value store's panel. It is hidden until the store is used. */
import { withCode } from "./Checkup.ts"
import { action, type Child, type Element, h, small } from "./Dom.ts"
import { maxRows, select, type Selection, state } from "./KvPolling.ts"
import * as Scope from "./Scope.ts"
import { changed } from "./State.ts"
import { table } from "./Table.ts"
import * as Text from "./Text.ts"

const link = (label: string, selection: Selection | undefined): Element => action(label, () => void select(selection))

const search = (label: string, onInput: (text: string) => void): Element =>
  h("input", {
    key: label,
    class: "find",
    type: "search",
    placeholder: label,
    "aria-label": label,
    on: { input: (event: Event) => onInput((event.target as HTMLInputElement).value) }
  })

const note = (text: string, kind = "quiet"): Element => h("p", { class: kind }, ...withCode(text))

/** Escapes control characters, so that different keys never look the same. */
const printable = (key: string): string => Text.sanitize(/\p{Cc}/u.test(key) ? JSON.stringify(key) : key)

const describeEngine = (): ReadonlyArray<Child> => {
  const { engine, error, status } = state
  const isEmbedded = engine?.name !== "postgres"
  const holders = status?.holders.map(({ node, state }) => `${node} (${state})`).join(", ")
  const pause = status?.pause && `writes are waiting: ${status.pause}`
  const problem = (isEmbedded ? status?.obstacle ?? pause : engine.obstacle) ?? error
  return [
    !isEmbedded && note(`In PostgreSQL at ${engine.database}`),
    isEmbedded && status && holders &&
    note(`${Text.size(status.bytes)} of ${Text.size(status.maxBytes)}, on ${holders}`),
    engine?.move ? note(`Moving to the other engine: ${engine.move.phase}`, "trouble") : undefined,
    problem !== undefined && note(Text.sentence(problem.replace(/\.$/, "")), "trouble")
  ]
}

const renderEntry = (): ReadonlyArray<Child> => {
  const { entry } = state
  if (typeof entry !== "object") return [note(entry ?? "Loading …")]
  const { base64, metadata, size, value } = entry
  return [
    value === null
      ? note(`The value has ${Text.size(size)}. Read it with \`shoal kv get\`.`)
      : h("pre", {}, value.split(/\r?\n/).map(Text.sanitize).join("\n")),
    base64 && value !== null && note("Binary data, in Base64"),
    metadata !== null && small(`Metadata: ${Text.sanitize(JSON.stringify(metadata))}`)
  ]
}

const renderKeys = (selection: Selection): Element => {
  const { page } = state
  const { namespace, prefix } = selection
  const { keys = [], next = null } = typeof page === "object" ? page : {}
  const row = ({ expiration, key }: (typeof keys)[number]) =>
    [
      key,
      [link(printable(key), { ...selection, key }), ...key === selection.key ? renderEntry() : []],
      [expiration === null ? "never" : `in ${Text.age(Math.max(0, 1000 * expiration - Date.now()))}`]
    ] as const
  return h(
    "div",
    { key: namespace },
    h(
      "div",
      { class: "pager" },
      link("All namespaces", undefined),
      h("strong", {}, namespace),
      search("Key prefix", (prefix) => void select({ namespace, prefix }))
    ),
    table(["Key", "Expires"], keys.map(row)) ||
      note(typeof page === "object" ? "No keys to show." : page ?? "Loading …"),
    h(
      "div",
      { key: "pages", class: "pager" },
      selection.after !== undefined && link("First keys", { namespace, prefix }),
      next !== null && link("More keys", { namespace, prefix, after: next })
    )
  )
}

const renderNamespaces = (): Element => {
  const { filter, selection } = state
  const namespaces = state.namespaces.filter(({ functions, name }) =>
    functions.length === 0 ? Scope.has(name) : functions.some(Scope.has)
  )
  const found = namespaces.filter(({ name }) => name.toLowerCase().includes(filter)).sort((a, b) => b.bytes - a.bytes)
  const row = ({ bytes, functions, keys, name }: (typeof found)[number]) => {
    const users = functions.length > 3 ? `${functions.length} functions` : functions.join(", ") || "no function"
    return [
      name,
      [link(name, { namespace: name, prefix: "" }), small(`used by ${users}`)],
      [Text.amount(keys)],
      [Text.size(bytes)]
    ] as const
  }
  const setFilter = (text: string): void => {
    state.filter = text.trim().toLowerCase()
    changed()
  }
  return h(
    "div",
    { key: " namespaces", hidden: selection !== undefined },
    (namespaces.length > maxRows || filter !== "") && search("Find a namespace", setFilter),
    table(["Namespace", "Keys", "Size"], found.slice(0, maxRows).map(row)),
    found.length > maxRows && note(`Showing the largest ${maxRows} of ${found.length}.`)
  )
}

export const view = (): Child =>
  (state.namespaces.length > 0 || (state.status?.holders.length ?? 0) > 0) && h(
    "section",
    { key: "kv", class: "jobs kv", "aria-label": "Key-value store" },
    h("h2", {}, "Key-value store"),
    h("div", {}, ...describeEngine()),
    renderNamespaces(),
    state.selection && renderKeys(state.selection)
  )
