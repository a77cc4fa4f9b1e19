/** Parses the event handlers of --on and --event-handler. PURE. */
import * as Result from "effect/Result"
import * as Events from "../hooks/Events.ts"
import type * as Handler from "../hooks/Handler.ts"

const maxNameBytes = 64

const known = `${Events.names.join(", ")}, user[:NAME], query[:NAME] or *`

/** Parses `EVENT[,EVENT]=COMMAND`. A Serf-style handler that lists no events runs for every event. */
export const handler = (form: Handler.Handler["form"]) => (text: string): Result.Result<Handler.Handler, string> => {
  const at = text.indexOf("=")
  if (at === -1 && form === "serf") return handler(form)(`*=${text}`)
  const command = text.slice(at + 1).trim()
  if (at < 1 || command === "") {
    return Result.fail(`expected EVENT=COMMAND, such as member-failed=./alert.sh, but got "${text}"`)
  }
  const events = new Set<Events.Name>()
  const messages = new Set<string>()
  const queries = new Set<string>()
  const filters = text.slice(0, at).split(",").map((part) => part.trim())
  if (form === "serf" && filters.includes("*")) filters.push("user", "query")
  for (const filter of filters) {
    const event = Events.names.find((one) => one === filter)
    const [, type, name = ""] = /^(user|query)(?::(.+))?$/s.exec(filter) ?? []
    if (event !== undefined) events.add(event)
    else if (filter === "*") Events.names.forEach((one) => events.add(one))
    else if (type === undefined) return Result.fail(`unknown event "${filter}"; use ${known}`)
    else if (new TextEncoder().encode(name).length > maxNameBytes) {
      return Result.fail(`the name in "${filter}" exceeds ${maxNameBytes} bytes`)
    } else (type === "user" ? messages : queries).add(name)
  }
  const parsed = { events: [...events], messages: [...messages], command, form }
  return Result.succeed(queries.size === 0 ? parsed : { ...parsed, queries: [...queries] })
}
