/** One namespace of the key-value store: a page of its keys, and the value that is open. */
import { parseExactly } from "../../sdk/kv/ExactJson.ts"
import type * as Endpoints from "../api/Endpoints.ts"
import * as Address from "./Address.ts"
import * as Client from "./Client.ts"
import { cursorPager, link, pageSize, search } from "./Controls.ts"
import { type Child, h, remark, small, withCode } from "./Dom.ts"
import * as Panel from "./Panel.ts"
import * as Resource from "./Resource.ts"
import { table } from "./Table.ts"
import * as Text from "./Text.ts"

const maxValueBytes = 64 * 1024

type Entry = Omit<Endpoints.Result<"GET /system/kv/value">, "metadata"> & { readonly metadata: string }

/** Keeps the digits of the metadata's numbers, which may be IDs that a double cannot hold. */
const readEntry = (namespace: string, key: string): Resource.Resource<Entry> =>
  Resource.poll(JSON.stringify(["value", namespace, key]), async (signal) => {
    const query = { namespace, key, maxBytes: maxValueBytes }
    const text = await (await Client.open("GET /system/kv/value", { query }, signal)).text()
    const { metadata }: { readonly metadata: unknown } = Object(parseExactly(text))
    return { ...JSON.parse(text), metadata: JSON.stringify(metadata) }
  })

const renderEntry = (namespace: string, key: string): ReadonlyArray<Child> => {
  const entry = readEntry(namespace, key)
  if (entry.value === undefined) return [Panel.placeholder(entry)]

  const { base64, metadata, size, value } = entry.value
  return [
    value === null
      ? remark(...withCode(`The value has ${Text.size(size)}. Read it with \`shoal kv get\`.`))
      : h("pre", { tabIndex: 0, "aria-label": "Value" }, value),
    base64 && value !== null && remark("Binary data, in Base64"),
    metadata !== "null" && small(`Metadata: ${metadata}`)
  ]
}

const renderKeys = (namespace: string): ReadonlyArray<Child> => {
  const open = Address.get("key")
  const query = { namespace, prefix: Address.get("prefix") ?? "", after: Address.get("keys"), limit: pageSize }
  const page = Resource.read("GET /system/kv/keys", { query }, { slot: `keys ${namespace}` })
  if (page.value === undefined) return [Panel.placeholder(page)]

  const { keys, next } = page.value
  const row = (key: string, expiry: string) =>
    [
      key,
      [
        link(Text.printable(key), Address.changing({ key: key === open ? undefined : key })),
        ...key === open ? renderEntry(namespace, key) : []
      ],
      [expiry]
    ] as const
  const rows = keys.map(({ expiration, key }) =>
    row(key, expiration === null ? "never" : Text.due(1000 * expiration - Date.now()))
  )
  // The open key may have been deleted, or have moved to another page.
  const linked = open === undefined || keys.some(({ key }) => key === open) ? [] : [row(open, "")]
  return [
    table(["Key", "Expires"], [...linked, ...rows]) || remark("No keys to show."),
    cursorPager("keys", next ?? undefined)
  ]
}

export const view = (namespace: string): Child =>
  Panel.view({ key: `namespace ${namespace}`, label: "Namespace", class: "detail jobs kv" }, () => [
    h(
      "header",
      {},
      h("h2", {}, namespace),
      search("Key prefix", "prefix", "keys"),
      link(
        "All namespaces",
        Address.changing({ namespace: undefined, prefix: undefined, keys: undefined, key: undefined })
      )
    ),
    ...renderKeys(namespace)
  ])
