/** A form that calls a function and streams the response as plain text. The admin API proxies the call, so the
 * browser never contacts the function directly. */
import type * as Schemas from "../api/Schemas.ts"
import * as Client from "./Client.ts"
import { type Element, h, remark } from "./Dom.ts"
import * as Polling from "./Polling.ts"
import { changed } from "./State.ts"
import * as Text from "./Text.ts"

interface CallResult {
  readonly status: number
  readonly headers: ReadonlyArray<readonly [string, string]>
  readonly text: string
  readonly bytes: number
  readonly tookMs: number
  readonly isOver: boolean
}

/** Maximum number of response characters to display. */
const maxText = 200_000

const methods = ["GET", "POST", "PUT", "PATCH", "DELETE"] as const

let method: typeof methods[number] = "GET"
let result: CallResult | undefined
let problem: string | undefined
let activeCall: AbortController | undefined

export const reset = (): void => {
  activeCall?.abort()
  activeCall = result = problem = undefined
  method = "GET"
}

/** Reads a proxied response: one JSON line with the status and headers, followed by the body. */
const read = async (response: Response, beganAt: number, isCurrent: () => boolean): Promise<void> => {
  const decoder = new TextDecoder()
  let head: Pick<CallResult, "status" | "headers"> | undefined
  let text = ""
  let bytes = 0
  const show = (isOver: boolean) => {
    if (head === undefined || !isCurrent()) return
    result = { ...head, text, bytes, tookMs: performance.now() - beganAt, isOver }
    changed()
  }
  for await (const chunk of response.body ?? []) {
    bytes += chunk.length
    if (text.length < maxText) text += decoder.decode(chunk, { stream: true })
    const end = head === undefined ? text.indexOf("\n") : -1
    if (end >= 0) {
      head = JSON.parse(text.slice(0, end)) as Pick<CallResult, "status" | "headers">
      bytes -= new TextEncoder().encode(text.slice(0, end + 1)).length
      text = text.slice(end + 1)
    }
    text = text.slice(0, maxText)
    show(false)
  }
  show(true)
}

const call = async (name: string, form: HTMLFormElement): Promise<void> => {
  const fields = new FormData(form)
  const field = (name: string): string => {
    const value = fields.get(name)
    return typeof value === "string" ? value : ""
  }
  const own = activeCall = new AbortController()
  result = problem = undefined
  changed()
  const beganAt = performance.now()
  const body = field("body")
  // Percent-encode any characters that are not valid in a URL.
  const path = new URL(`function/${name}${field("path").replace(/^(?![/?])/, "/")}`, "http://node/")
  try {
    const response = await Client.open("POST /system/call", {
      signal: own.signal,
      payload: {
        method,
        path: path.pathname + path.search,
        headers: body === "" ? {} : { "content-type": isJson(body) ? "application/json" : "text/plain; charset=utf-8" },
        body: Client.base64(new TextEncoder().encode(body))
      }
    })
    await read(response, beganAt, () => activeCall === own)
  } catch (error) {
    if (activeCall === own) problem = Client.messageOf(error)
  }
  if (activeCall !== own) return
  activeCall = undefined
  changed()
  void Polling.refresh()
}

const isJson = (text: string): boolean => {
  try {
    JSON.parse(text)
    return true
  } catch {
    return false
  }
}

/** Pretty-prints JSON and leaves other text unchanged. */
const pretty = (text: string): string =>
  /^\s*[[{]/.test(text) && isJson(text) ? JSON.stringify(JSON.parse(text), null, 2) : text

const renderResult = ({ bytes, headers, isOver, status, text, tookMs }: CallResult): Element => {
  const header = (name: string) => headers.find(([other]) => other.toLowerCase() === name)?.[1]
  const node = header("x-shoal-node")
  const start = header("x-shoal-start")
  return h(
    "div",
    { class: "answer" },
    h(
      "p",
      {},
      h("b", { class: status < 400 ? "good" : "bad" }, String(status)),
      h("span", {}, isOver ? Text.duration(tookMs) : "still receiving …"),
      h("span", {}, Text.size(bytes)),
      node !== undefined && h("span", {}, `ran on ${node}${start === undefined ? "" : `, ${start}`}`)
    ),
    h("pre", { tabindex: "0", "aria-label": "Response body" }, isOver ? pretty(text) : text),
    bytes > maxText && remark("The response is too long to show in full."),
    h(
      "details",
      {},
      h("summary", {}, "Headers"),
      h("pre", {}, headers.map(([name, value]) => `${name}: ${value}`).join("\n"))
    )
  )
}

export const view = ({ name }: Schemas.Listed): Element =>
  h(
    "form",
    {
      class: "call",
      on: {
        submit: (event: SubmitEvent) => {
          event.preventDefault()
          void call(name, event.currentTarget as HTMLFormElement)
        }
      }
    },
    h(
      "div",
      { class: "request" },
      h(
        "select",
        {
          "aria-label": "Method",
          on: {
            change: ({ target }: { readonly target: HTMLSelectElement }) => {
              method = methods.find((each) => each === target.value) ?? "GET"
              changed()
            }
          }
        },
        ...methods.map((name) => h("option", { selected: name === method }, name))
      ),
      h(
        "label",
        {},
        h("span", {}, `/function/${name}`),
        h("input", {
          name: "path",
          value: "/",
          "aria-label": "Path and query",
          autocomplete: "off",
          spellcheck: "false"
        })
      ),
      h("button", { class: "primary" }, "Call")
    ),
    method !== "GET" &&
      h("textarea", { name: "body", rows: "4", placeholder: "Body", "aria-label": "Body", spellcheck: "false" }),
    h(
      "div",
      { role: "status" },
      problem !== undefined && h("p", { class: "bad" }, problem),
      result === undefined
        ? activeCall !== undefined && remark("Calling …")
        : renderResult(result)
    )
  )
