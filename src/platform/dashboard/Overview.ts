/** The summary above an app's tabs: how it runs, its processes, domains and volumes, and its latest failures. */
import type * as Schemas from "../api/Schemas.ts"
import type { Progress } from "../api/TaskSchemas.ts"
import type { Volume } from "../api/VolumeSchemas.ts"
import * as Action from "./Action.ts"
import * as Client from "./Client.ts"
import { link } from "./Controls.ts"
import { type Child, type Element, h, small } from "./Dom.ts"
import * as Log from "./Log.ts"
import * as Resource from "./Resource.ts"
import * as Text from "./Text.ts"

const maxFailures = 5
/** An unresponsive node delays the lists that every node contributes to. */
const timeoutMs = 10_000
const restartTimeoutMs = 30 * 60_000

/** A slow restart streams its progress, and reports its outcome on the last line. */
const restart = (name: string): Action.Action => ({
  subject: `function ${name}`,
  label: "Restart",
  title: `Restart ${name}`,
  run: async () => {
    const signal = AbortSignal.timeout(restartTimeoutMs)
    const response = await Client.open("POST /system/functions/:name/restart", { params: { name } }, signal)
    const text = await response.text()
    if (response.headers.get("content-type")?.includes("ndjson") === true) {
      const last = JSON.parse(text.trim().split("\n").at(-1) || "{}") as Progress
      if (last.event !== "result") throw new Client.RequestError(0, "The connection was lost during the restart.")
      if (last.status !== 200) throw new Client.RequestError(last.status, String(Object(last.body).message))
    }
    return `Restarted ${name}`
  }
})

const start = (name: string): Action.Action => ({
  subject: `function ${name}`,
  label: "Start",
  title: `Start ${name}`,
  run: () => Client.send("POST /system/functions/:name/start", { params: { name } }).then(() => `Started ${name}`)
})

const renderDomain = (domain: string): Element => {
  // Without HTTPS, or with a limited token, domains are shown without their certificates.
  const [certificates] = Resource.track(() => Resource.read("GET /system/certificates", {}).value)
  const [host = ""] = domain.split("/")
  const certificate = certificates?.find((each) => [host, host.replace(/^[^.]+/, "*")].includes(each.host))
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

const renderLogs = ({ callId, function: name }: Extract<Log.Line, { event: "line" }>): Child =>
  callId !== null && small(" ", link("Logs", Log.addressOf(name ?? undefined, callId)))

const renderFailure = (line: Log.Line): Child => {
  if (line.event === "lost") return undefined
  if (line.event !== "line") return h("li", { class: "quiet" }, `${line.node}: ${line.problem}`)
  const { at, callId, node, request } = line
  return request && h(
    "li",
    { key: callId },
    h("b", { class: "bad" }, String(request.status)),
    Text.sanitize(` ${request.method} ${request.path}`),
    small(` ${request.reason ?? ""} at ${Text.moment(Date.parse(at), Date.now())} on ${node}`),
    renderLogs(line)
  )
}

const renderError = (line: Log.Line): Child =>
  line.event === "line" && h(
    "li",
    {},
    Text.sanitize(line.fields?.["cause"] ?? line.text).split("\n")[0]?.slice(0, 300),
    small(` at ${Text.moment(Date.parse(line.at), Date.now())} on ${line.node}`),
    renderLogs(line)
  )

const fact = (name: string, ...items: ReadonlyArray<Child>): Child =>
  items.some(Boolean) && h("div", { key: name }, h("dt", {}, name), h("dd", {}, h("ul", {}, ...items)))

export const view = (
  { domains = [], limits, movedOut = [], name, options = {}, processes = [], stopped = false, warm }: Schemas.Described
): Element => {
  const { value: volumes = [] } = Resource.read("GET /system/volumes", {}, { timeoutMs })
  const { value: errors = [] } = Log.latest({ function: name, level: "error", since: "1h", tail: 1 })
  const { value: failures = [] } = Log.latest({ function: name, status: "5xx", tail: maxFailures })

  const runtime = options.static ? "static site" : `${options.runtime ?? "handler"}, ${limits.memoryMb} MB`
  const health = stopped
    ? "stopped; visitors see the maintenance page"
    : warm.length === 0
    ? "no running instance"
    : `${options.health === undefined ? "running" : `passes ${options.health}`} on ${warm.toSorted().join(", ")}`
  return h(
    "div",
    { class: "overview" },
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
      fact("Processes", ...processes.map(renderProcess)),
      fact("Domains", ...domains.map(renderDomain)),
      fact("Volumes", ...volumes.filter((volume) => volume.name === name).map(renderVolume)),
      fact("Last error", ...errors.map(renderError)),
      fact("Failures", ...failures.map(renderFailure))
    ),
    (stopped || !options.static) && Action.button(stopped ? start(name) : restart(name), "choose")
  )
}
