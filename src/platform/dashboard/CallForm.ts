/** A form that calls a function, and shows the response as it was sent. The admin API proxies the call, so the browser
 * never contacts the function directly.
 *
 * Invariants: M5 (at most `maxDrafts` forms are kept, each with at most `maxBytes` of its response). */
import type * as Schemas from "../api/Schemas.ts"
import * as Client from "./Client.ts"
import { link } from "./Controls.ts"
import { changed, type Element, h, remark } from "./Dom.ts"
import * as Log from "./Log.ts"
import * as Resource from "./Resource.ts"
import * as Text from "./Text.ts"

interface Head {
  readonly status: number
  readonly headers: ReadonlyArray<readonly [string, string]>
}

interface CallResult extends Head {
  /** The start of the body. */
  readonly body: Uint8Array
  readonly bytes: number
  readonly tookMs: number
}

const methods = ["GET", "POST", "PUT", "PATCH", "DELETE"] as const

/** A function's form, which outlives a visit to another tab or function. */
interface Draft {
  method: typeof methods[number]
  path: string
  body: string
  result: CallResult | undefined
  problem: string | undefined
  /** Set while a call runs. */
  call: AbortController | undefined
}

const maxBytes = 200_000
const maxDrafts = 20

const drafts = new Map<string, Draft>()

const draftOf = (name: string): Draft => {
  const blank = { method: "GET", path: "/", body: "", result: undefined, problem: undefined, call: undefined } as const
  const draft = drafts.get(name) ?? { ...blank }
  drafts.delete(name)
  drafts.set(name, draft)
  for (const [oldest, { call }] of [...drafts].slice(0, -maxDrafts)) {
    call?.abort()
    drafts.delete(oldest)
  }
  return draft
}

/** Reads a proxied response: one JSON line with the status and headers, followed by the body. */
const read = async (response: Response, draft: Draft, beganAt: number): Promise<void> => {
  const kept = new Uint8Array(2 * maxBytes)
  let length = 0
  let head: Head | undefined
  for await (const chunk of response.body ?? []) {
    if (length < kept.length) kept.set(chunk.subarray(0, kept.length - length), length)
    length += chunk.length
    const start = kept.subarray(0, length).indexOf(0x0a) + 1
    if (start === 0) continue

    head ??= JSON.parse(new TextDecoder().decode(kept.subarray(0, start))) as Head
    const body = kept.subarray(start, Math.min(length, start + maxBytes))
    draft.result = { ...head, body, bytes: length - start, tookMs: performance.now() - beganAt }
    changed()
  }
}

const isJson = (text: string): boolean => {
  try {
    JSON.parse(text)
    return true
  } catch {
    return false
  }
}

/** Once a response has begun, the page cannot tell whether the function or the connection has broken it. */
const explain = ({ result }: Draft, error: unknown): string =>
  result === undefined ? Text.sentence(Client.toError(error).message) : "The response was cut short. See its logs."

const call = async (name: string, draft: Draft): Promise<void> => {
  if (draft.call !== undefined) return
  const { signal } = draft.call = new AbortController()
  draft.result = undefined
  draft.problem = undefined
  changed()

  const beganAt = performance.now()
  const body = draft.method === "GET" ? "" : draft.body
  // Percent-encode any characters that are not valid in a URL.
  const { pathname, search } = new URL(`function/${name}${draft.path.replace(/^(?![/?])/, "/")}`, "http://node/")
  const payload = {
    method: draft.method,
    path: pathname + search,
    headers: body === "" ? {} : { "content-type": isJson(body) ? "application/json" : "text/plain; charset=utf-8" },
    body: new TextEncoder().encode(body).toBase64()
  }
  try {
    await read(await Client.open("POST /system/call", { payload }, signal), draft, beganAt)
  } catch (error) {
    draft.problem = signal.aborted ? "You stopped the call." : explain(draft, error)
  }
  draft.call = undefined
  changed()
  await Resource.refresh()
}

/** Returns undefined unless the body is UTF-8. One that is cut short may end within a character. */
const decode = (body: Uint8Array, isWhole: boolean): string | undefined => {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(body, { stream: !isWhole })
  } catch {
    return undefined
  }
}

const renderResult = (name: string, { body, bytes, headers, status, tookMs }: CallResult, isOver: boolean): Element => {
  const header = (name: string) => headers.find(([other]) => other.toLowerCase() === name)?.[1]
  const [node, start, callId] = ["x-shoal-node", "x-shoal-start", "x-call-id"].map(header)
  const text = decode(body, isOver && bytes === body.length)
  return h(
    "div",
    { class: "answer" },
    h(
      "p",
      {},
      h("b", { class: status < 400 ? "good" : "bad" }, String(status)),
      h("span", {}, isOver ? Text.duration(tookMs) : "still receiving …"),
      h("span", {}, Text.size(bytes)),
      node !== undefined && h("span", {}, `ran on ${node}${start === undefined ? "" : `, ${start}`}`),
      callId !== undefined && link("Logs of this call", Log.addressOf(name, callId))
    ),
    h("pre", { tabIndex: 0, "aria-label": "Response body" }, text ?? body.toBase64()),
    text === undefined && remark("The response is not UTF-8 text, so this is its Base64."),
    bytes > body.length && remark("The response is too long to show in full."),
    h(
      "details",
      {},
      h("summary", {}, "Headers"),
      h("pre", {}, headers.map(([name, value]) => `${name}: ${value}`).join("\n"))
    )
  )
}

const renderFields = (name: string, draft: Draft): ReadonlyArray<Element | false> => {
  const bind = (field: "body" | "method" | "path") => ({
    name: field,
    value: draft[field],
    onInput: ({ target }: { readonly target: HTMLInputElement }) => {
      Object.assign(draft, { [field]: target.value })
      changed()
    }
  })
  // Two calls could each change data.
  const onClick = (event: MouseEvent): void => void (event.detail > 1 && event.preventDefault())
  return [
    h(
      "div",
      { class: "request" },
      h(
        "select",
        { ...bind("method"), "aria-label": "Method" },
        ...methods.map((value) => h("option", { value }, value))
      ),
      h(
        "label",
        {},
        h("span", {}, `/function/${name}`),
        h("input", { ...bind("path"), "aria-label": "Path and query", autocomplete: "off", spellcheck: false })
      ),
      h("button", { class: "primary", "aria-disabled": String(draft.call !== undefined), onClick }, "Call")
    ),
    draft.method !== "GET" &&
    h("textarea", { ...bind("body"), rows: 4, placeholder: "Body", "aria-label": "Body", spellcheck: false })
  ]
}

export const view = ({ name }: Schemas.Described): Element => {
  const draft = draftOf(name)
  const { call: running, problem, result } = draft
  const onSubmit = (event: SubmitEvent): void => {
    event.preventDefault()
    void call(name, draft)
  }
  return h(
    "form",
    { class: "call", onSubmit },
    ...renderFields(name, draft),
    h(
      "div",
      { role: "status" },
      problem !== undefined && h("p", { class: "bad" }, problem),
      result === undefined ? running && remark("Calling …") : renderResult(name, result, running === undefined)
    ),
    running && h("button", { type: "button", class: "link", onClick: () => running.abort() }, "Stop")
  )
}
