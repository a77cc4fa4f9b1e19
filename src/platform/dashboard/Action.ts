/** Runs the user's commands. Each happens once, reports its result, and asks first if it cannot be undone. */
import * as Client from "./Client.ts"
import { changed, type Element, h } from "./Dom.ts"
import * as Question from "./Question.ts"
import * as Resource from "./Resource.ts"
import * as Text from "./Text.ts"
import * as Toasts from "./Toasts.ts"

/** A subject's buttons stay disabled this long after an action, because another may have moved under the pointer. */
const restMs = 1000

export interface Action {
  /** Identifies the action's target, such as a job. Only one action runs on a target at a time. */
  readonly subject: string
  readonly label: string
  /** Names the action and its subject, for screen readers and while it runs. */
  readonly title: string
  readonly question?: () => Promise<Question.Question | undefined> | Question.Question | undefined
  /** Resolves with the result to report. */
  readonly run: () => Promise<Toasts.Message | string>
}

const busy = new Set<string>()

const linesOf = (value: unknown): ReadonlyArray<string> =>
  [value].flat().filter((line) => typeof line === "string").slice(-6).map(Text.sanitize)

const describeFailure = (title: string, cause: unknown): Toasts.Message => {
  const { answer, message, status } = Client.toError(cause)
  return status === 0
    ? { title: `${title}: the outcome is unknown`, lines: [message, "Check the page before you try again."] }
    : { title: message, lines: [...linesOf(answer["remedy"]), ...linesOf(answer["lines"])] }
}

/** Runs an action even if its subject is busy. Resolves with false if the user has declined. */
export const attempt = async ({ label, question, run, title }: Action): Promise<boolean> => {
  let id: number | undefined
  try {
    const asked = await question?.()
    if (asked !== undefined && !await Question.ask({ yes: label, ...asked })) return false

    id = Toasts.show("busy", { title: `${title} …` })
    const result = await run()
    await Resource.refresh()
    Toasts.show("good", typeof result === "string" ? { title: result } : result, id)
  } catch (cause) {
    Toasts.show("bad", describeFailure(title, cause), id)
    await Resource.refresh()
  }
  return true
}

const perform = async (action: Action): Promise<void> => {
  const { subject } = action
  if (busy.has(subject)) return
  busy.add(subject)
  changed()

  const hasRun = await attempt(action)
  setTimeout(() => {
    busy.delete(subject)
    changed()
  }, hasRun ? restMs : 0)
}

/** A busy button is not `disabled`, because it would lose the focus. */
export const button = (action: Action, kind: "choose" | "link" | "primary" = "link"): Element =>
  h("button", {
    key: action.label,
    type: "button",
    class: kind,
    title: action.title,
    "aria-disabled": String(busy.has(action.subject)),
    // The second click of a double click may land on another row's button.
    onClick: ({ detail }: MouseEvent) => void (detail <= 1 && perform(action))
  }, action.label)
