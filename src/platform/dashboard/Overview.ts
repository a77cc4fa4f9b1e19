/** The summary above an app's tabs: how it runs, its processes, domains and volumes, and its latest failures. */
import type * as Endpoints from "../api/Endpoints.ts"
import type * as Schemas from "../api/Schemas.ts"
import type { Progress } from "../api/TaskSchemas.ts"
import type { Volume } from "../api/VolumeSchemas.ts"
import * as Client from "./Client.ts"
import { type Child, type Element, h, small } from "./Dom.ts"
import * as Polling from "./Polling.ts"
import { state } from "./State.ts"
import * as Text from "./Text.ts"
import * as Toasts from "./Toasts.ts"

/** A slow restart streams its progress, and reports its outcome on the last line. */
const restart = async (name: string): Promise<void> => {
  const id = Toasts.show({ kind: "busy", title: `Restarting ${name} …`, lines: [] })
  try {
    const response = await Client.open("POST /system/functions/:name/restart", { params: { name } })
    const text = await response.text()
    if (response.headers.get("content-type")?.includes("ndjson") === true) {
      const last = JSON.parse(text.trim().split("\n").at(-1) || "{}") as Progress
      if (last.event !== "result") throw new Error("The connection was lost during the restart.")
      if (last.status !== 200) throw new Error((last.body as { readonly message?: string }).message)
    }
    Toasts.show({ kind: "good", title: `Restarted ${name}`, lines: [] }, id)
    setTimeout(() => Toasts.dismiss(id), 6000)
  } catch (error) {
    Toasts.show({ kind: "bad", title: Client.messageOf(error), lines: [] }, id)
  }
}

const resume = async (name: string): Promise<void> => {
  await Client.fetchJson("POST /system/functions/:name/start", { params: { name } })
    .catch((error) => Toasts.show({ kind: "bad", title: Client.messageOf(error), lines: [] }))
  await Polling.refresh()
}

const renderDomain = (domain: string): Element => {
  const [host = ""] = domain.split("/")
  const certificate = state.details?.certificates.find((each) =>
    [host, host.replace(/^[^.]+/, "*")].includes(each.host)
  )
  const expiresAt = certificate?.expiresAt ?? null
  const href = `${expiresAt === null ? "http" : "https"}://${domain}`
  const isWell = certificate?.error === null && ["valid", "pending"].includes(certificate.status)
  const until = expiresAt === null ? "" : ` until ${expiresAt.slice(0, 10)}`
  return h(
    "li",
    {},
    host.includes("*") ? domain : h("a", { href, target: "_blank", rel: "noopener noreferrer" }, domain),
    certificate && h("small", { class: isWell ? undefined : "bad" }, ` certificate ${certificate.status}${until}`)
  )
}

const renderProcess = (
  { lastExit, node, process, restarts, state }: NonNullable<Schemas.Described["processes"]>[number]
) =>
  h(
    "li",
    { class: state === "restarting" ? "bad" : undefined },
    `${process} is ${state} on ${node}`,
    restarts > 0 &&
      small(` after ${restarts} exit${restarts === 1 ? "" : "s"} (${Text.sanitize(lastExit ?? "")})`)
  )

const renderVolume = ({ attached, isAvailable, node, paths, snapshots: [newest] }: Volume): Element =>
  h(
    "li",
    { class: isAvailable ? undefined : "bad" },
    paths.map((path) => attached.includes(path) ? path : `${path} (detached)`).join(", "),
    ` on ${node}${isAvailable ? "" : ", which is not running"}`,
    small(
      newest === undefined
        ? " no snapshot yet"
        : ` last snapshot ${Text.age(Date.now() - Date.parse(newest.takenAt))} ago, ${Text.size(newest.bytes)}`
    )
  )

const renderFailure = (line: Endpoints.Line<"GET /system/logs">): Child => {
  if (line.event === "lost") return undefined
  if (line.event !== "line") return h("li", { class: "quiet" }, `${line.node}: ${line.problem}`)
  const { at, node, request } = line
  return request && h(
    "li",
    {},
    h("b", { class: "bad" }, String(request.status)),
    Text.sanitize(` ${request.method} ${request.path}`),
    small(` ${request.reason ?? ""} at ${Text.moment(Date.parse(at), Date.now())} on ${node}`)
  )
}

const renderError = (line: Endpoints.Line<"GET /system/logs">): Child =>
  line.event === "line" && h(
    "li",
    {},
    Text.sanitize(String(line.fields?.["cause"] ?? line.text)).split("\n")[0]?.slice(0, 300),
    small(` at ${Text.moment(Date.parse(line.at), Date.now())} on ${line.node}`)
  )

const renderList = <A>(list: ReadonlyArray<A> | string = [], render: (item: A) => Child): ReadonlyArray<Child> =>
  typeof list === "string" ? [h("li", { class: "quiet" }, `unknown: ${list}`)] : list.map(render)

const fact = (name: string, ...items: ReadonlyArray<Child>): Child =>
  items.some(Boolean) && h("div", { key: name }, h("dt", {}, name), h("dd", {}, h("ul", {}, ...items)))

export const view = (
  { domains = [], limits, movedOut = [], name, options = {}, stopped = false, warm }: Schemas.Listed
): Element => {
  const runtime = options.static ? "static site" : `${options.runtime ?? "handler"}, ${limits.memoryMb} MB`
  const health = stopped
    ? "stopped; visitors see the maintenance page"
    : warm.length === 0
    ? "no running instance"
    : `${options.health === undefined ? "running" : `passes ${options.health}`} on ${warm.toSorted().join(", ")}`
  const [label, action] = stopped ? ["Start", resume] : ["Restart", restart]
  return h(
    "div",
    { key: "overview", class: "overview" },
    h(
      "dl",
      {},
      fact("Runtime", h("li", {}, runtime)),
      options.group !== undefined &&
        fact(
          "Group",
          h("li", {}, options.group),
          ...movedOut.map(({ detail, node }) => h("li", {}, `moved out on ${node}, because ${detail}`))
        ),
      (stopped || (!options.static && options.web !== false)) && fact("Health", h("li", {}, health)),
      fact("Processes", ...(state.described?.processes ?? []).map(renderProcess)),
      fact("Domains", ...domains.map(renderDomain)),
      fact("Volumes", ...renderList(state.details?.volumes, renderVolume)),
      fact("Last error", ...renderList(state.details?.errors, renderError)),
      fact("Failures", ...renderList(state.details?.failures, renderFailure))
    ),
    (stopped || !options.static) &&
      h("button", { type: "button", class: "choose", on: { click: () => void action(name) } }, label)
  )
}
