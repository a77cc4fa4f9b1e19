/** Streams the logs that are on the screen, and searches them by text and by call ID. The stream pauses while the page
 * is hidden.
 *
 * Invariants: M5 (there is one stream, which keeps at most `maxLines` lines). */
import type * as AdminRequest from "../api/AdminRequest.ts"
import * as Address from "./Address.ts"
import * as Client from "./Client.ts"
import { link, search } from "./Controls.ts"
import { changed, type Child, type Element, h, remark } from "./Dom.ts"
import * as Panel from "./Panel.ts"
import * as Resource from "./Resource.ts"
import * as Text from "./Text.ts"

export type Line = Client.LogLine
type Query = AdminRequest.Query<"GET /system/logs">

const maxLines = 500
const retryMs = 3000
/** Lets the user finish typing, because each search reads the logs of every node. */
const typingMs = 200

interface Stream {
  readonly key: string
  readonly query: Query
  readonly control: AbortController
  /** Undefined until the node has responded. */
  lines: ReadonlyArray<Line> | undefined
  /** The number of lines received, which identifies each of them. */
  count: number
  problem: string | undefined
}

let stream: Stream | undefined
let isShown = false

const read = async (own: Stream): Promise<void> => {
  const query = { ...own.query, follow: true, tail: maxLines }
  const response = await Client.open("GET /system/logs", { query }, own.control.signal)
  own.lines = []
  own.count = 0
  own.problem = undefined
  changed()

  let rest = ""
  for await (const chunk of response.body?.pipeThrough(new TextDecoderStream()) ?? []) {
    const text = rest + chunk
    const end = text.lastIndexOf("\n") + 1
    rest = text.slice(end)
    const more = Client.parseLog(text.slice(0, end))
    own.lines = [...own.lines, ...more].slice(-maxLines)
    own.count += more.length
    changed()
  }
}

const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms))

const follow = async (own: Stream): Promise<void> => {
  await sleep(typingMs)
  while (!own.control.signal.aborted) {
    const cause = await read(own).then(() => "The stream has ended.", (cause) => Client.toError(cause).message)
    own.problem = `${Text.sentence(cause)} New lines are not shown.`
    changed()
    await sleep(retryMs)
  }
}

const stop = (): void => {
  stream?.control.abort()
  stream = undefined
}

const open = (query: Query): Stream => {
  const key = JSON.stringify(query)
  isShown = true
  if (stream?.key === key) return stream

  stop()
  stream = { key, query, control: new AbortController(), lines: undefined, count: 0, problem: undefined }
  void follow(stream)
  document.addEventListener("visibilitychange", stop, { signal: stream.control.signal })
  return stream
}

/** Runs a whole render, and ends the stream if it is no longer shown. */
export const frame = <A>(render: () => A): A => {
  isShown = false
  const result = render()
  if (!isShown) stop()
  return result
}

/** Polls a function's latest lines, and returns the newest first. */
export const latest = (query: Query): Resource.Resource<ReadonlyArray<Line>> =>
  Resource.poll(`logs ${JSON.stringify(query)}`, async (signal) => {
    const response = await Client.open("GET /system/logs", { query }, signal)
    return Client.parseLog(await response.text()).toReversed()
  }, { timeoutMs: 10_000 })

/** Links to a call's or a function's logs. The address keeps the lists' filters, so that Back restores them. */
export const addressOf = (name: string | undefined, call?: string): string =>
  Address.changing({ path: "/logs", function: name, call, search: undefined })

const describe = (line: Line): string => {
  if (line.event === "lost") return `${line.lines} log lines dropped`
  if (line.event === "node") return `${line.node}: ${line.problem}`
  const fields = Object.entries(line.fields ?? {}).map(([name, value]) => ` ${name}=${value}`)
  return Text.sanitize(line.text + fields.join(""))
}

const renderLine = (line: Line, key: number, query: Query): Element =>
  h(
    "li",
    { key, class: line.event === "line" ? line.level : "note" },
    h("time", { dateTime: line.at, title: `${line.at} on ${line.node}` }, Text.moment(Date.parse(line.at), Date.now())),
    line.event === "line" && query.function === undefined && line.function !== null && h("b", {}, `${line.function} `),
    describe(line),
    line.event === "line" && line.callId !== null && query.call === undefined &&
      h("a", { href: addressOf(line.function ?? undefined, line.callId), title: line.callId }, "call")
  )

const renderLines = ({ count, lines, query }: Stream): Child => {
  if (lines === undefined) return remark("Loading …")
  if (lines.length > 0) {
    const items = lines.map((line, at) => renderLine(line, count - lines.length + at, query))
    return h("div", { tabIndex: 0, role: "log", "aria-label": "Log" }, h("ol", {}, ...items))
  }
  if (query.call !== undefined) return remark("No line matches. The call logged nothing, or its lines have expired.")
  return remark(query.search === undefined ? "No logs yet. New lines will appear here." : "No line has that text.")
}

/** Without a name, it shows the logs of all functions and nodes. */
export const view = (name: string | undefined): Element => {
  const query = { function: name, search: Address.get("search"), call: Address.get("call")?.trim() || undefined }
  const shown = open(query)
  return h(
    "div",
    { class: "log" },
    h("div", { class: "filters" }, search("Search the text", "search"), search("Call ID", "call")),
    shown.problem !== undefined && h("p", { class: "trouble", role: "status" }, shown.problem),
    (shown.lines !== undefined || shown.problem === undefined) && renderLines(shown),
    shown.lines?.length === maxLines && remark(`These are the last ${maxLines} lines. Search to find earlier ones.`)
  )
}

export const page = (): Child => {
  const name = Address.get("function")
  const home = Address.changing({
    path: "/",
    function: undefined,
    call: undefined,
    search: undefined,
    execution: undefined
  })
  return Panel.view({ key: `logs ${name}`, label: "Logs", class: "detail" }, () => [
    h(
      "header",
      {},
      h("h2", {}, name === undefined ? "Logs" : `Logs of ${name}`),
      name !== undefined && link("Open the function", Address.of({ path: `/apps/${encodeURIComponent(name)}` })),
      link("Overview", home)
    ),
    view(name)
  ])
}
