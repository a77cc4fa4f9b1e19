/** The keys of a function's workflows. They begin with its name, so functions that share a namespace, such as those of
 * two environments, never share executions. PURE.
 *
 * | Key | Value |
 * |---|---|
 * | `execution/WORKFLOW/ID` | The `Execution` |
 * | `entry/INCARNATION/DIGEST/PART` | An `Entry` of an unfinished or failed one |
 * | `end/INCARNATION/PART` | An `Ending` that is too large for its record |
 * | `index/STATE/WORKFLOW/ORDER/ID` | Empty, with a `Summary` as its metadata |
 * | `count/STATE/WORKFLOW` | The number of executions. A final state counts expired ones too. |
 * | `fence/ID` | Empty. It stops a transaction whose start has lost its job. |
 * | `ticket/TOKEN` | A `WorkflowTicket`, while an execution runs without a job |
 * | `handlers` | The workflows of recent versions | */
import * as WorkflowTicket from "../../contract/protocol/WorkflowTicket.ts"
import * as Execution from "./Execution.ts"

/** It must fit in a key's metadata, which has 1 KiB. */
export interface Summary
  extends Pick<Execution.Execution, "api" | "attempts" | "key" | "problem" | "since" | "startedAt">
{
  /** When its latest run began, or its latest timer fired. */
  readonly activeAt: number
  readonly wakeAt?: number | undefined
  /** See `End`. */
  readonly isDefect?: true | undefined
}

/** With a function's name and the other parts, this fits in a key. */
export const maxNameBytes = 150

/** Leaves a summary room for its execution's key. */
const maxProblemBytes = 600
/** These could move a terminal's cursor, or reorder the text around them. */
const controls = /[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}]/gu

const jsonBytesOf = (text: string): number => new TextEncoder().encode(JSON.stringify(text)).length - 2

/** Makes a user's text safe to show, and cuts it to a size as JSON. A text that was cut ends with an ellipsis. */
export const abridge = (text: string, maxBytes: number): string => {
  const safe = text.slice(0, maxBytes + 1).toWellFormed().replace(controls, "\uFFFD")
  if (jsonBytesOf(safe) <= maxBytes) return safe

  let kept = ""
  let bytes = jsonBytesOf("…")
  for (const character of safe) {
    bytes += jsonBytesOf(character)
    if (bytes > maxBytes) break
    kept += character
  }
  return `${kept}…`
}

/** A name may have slashes. */
const escape = (name: string): string => name.replaceAll("%", "%25").replaceAll("/", "%2F")

export const unescape = (text: string): string => text.replaceAll("%2F", "/").replaceAll("%25", "%")

export const isValidName = (name: unknown): boolean =>
  typeof name === "string" && name !== "" && name.isWellFormed() &&
  new TextEncoder().encode(escape(name)).length <= maxNameBytes

/** Puts first what an operator looks for: the next timer, the longest run, or the latest defect or result. */
const orderOf = ({ alarm, end, since, state }: Execution.Execution): number => {
  if (state === "waiting") return alarm?.at ?? Execution.never
  if (!Execution.isFinal(state)) return since
  return (end?.isDefect === true ? Execution.never / 2 : Execution.never) - since
}

export const summarize = (
  { alarm, api, attempts, clock, end, key, problem, since, startedAt, state }: Execution.Execution
): Summary => ({
  api,
  key,
  startedAt,
  since,
  activeAt: clock,
  attempts,
  problem: problem && abridge(problem, maxProblemBytes),
  isDefect: end?.isDefect,
  wakeAt: state === "waiting" || state === "unstarted" ? alarm?.at : undefined
})

/** Whether a key is the `handlers` of some function. */
export const isHandlerList = (key: string): boolean => /^\.workflows\/[^/]+\/handlers$/.test(key)

export class WorkflowKeys {
  readonly handlers: string
  readonly counts: string
  readonly executions: string
  readonly indexRoot: string
  readonly #root: string
  readonly #tickets: string

  /** `name` is the function's. */
  constructor(name: string) {
    this.#root = `.workflows/${name}/`
    this.#tickets = WorkflowTicket.prefixOf(name)
    this.handlers = `${this.#root}handlers`
    this.counts = `${this.#root}count/`
    this.executions = `${this.#root}execution/`
    this.indexRoot = `${this.#root}index/`
  }

  execution({ id, workflow }: Execution.Address): string {
    return `${this.executions}${escape(workflow)}/${escape(id)}`
  }

  entries(incarnation: string): string {
    return `${this.#root}entry/${incarnation}/`
  }

  end(incarnation: string): string {
    return `${this.#root}end/${incarnation}/`
  }

  fence(id: string): string {
    return `${this.#root}fence/${id}`
  }

  ticket(token: string): string {
    return this.#tickets + token
  }

  indexes(state: Execution.State, workflow: string): string {
    return `${this.indexRoot}${state}/${escape(workflow)}/`
  }

  index({ id, workflow }: Execution.Address, execution: Execution.Execution): string {
    return `${this.indexes(execution.state, workflow)}${String(orderOf(execution)).padStart(16, "0")}/${escape(id)}`
  }

  count(state: Execution.State, workflow: string): string {
    return `${this.counts}${state}/${escape(workflow)}`
  }
}
