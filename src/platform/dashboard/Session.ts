/** The token, and the form that asks for it.
 *
 * The page has an opaque origin, and so no storage. After a reload, Chromium also loads it anew for each Back and
 * Forward. Each entry of the tab's history therefore has the token as its state, which no other page can read. */
import * as Client from "./Client.ts"
import { arrive, changed, type Element, h, withCode } from "./Dom.ts"

let isAccepted = false
let refusal: string | undefined

const remember = (): void => history.replaceState({ token: Client.getToken() }, "")

const use = (token: string): void => {
  Client.setToken(token)
  remember()
  changed()
}

export const start = (): void => {
  const { token }: { readonly token?: unknown } = Object(history.state)
  isAccepted = typeof token === "string" && token !== ""
  if (isAccepted) Client.setToken(String(token))
  addEventListener("hashchange", () => {
    remember()
    changed()
  })
}

const explain = (error: Client.RequestError): string => {
  if (error.status !== 403 || Client.hasAccessToken()) return error.message
  return isAccepted
    ? "The node has restarted and has a new token."
    : `Invalid token. Each node has its own, so run \`shoal ui --server ${location.origin}\`.`
}

/** Takes the outcome of the latest poll. An accepted token survives any error but a refusal. */
export const check = (hasValue: boolean, error: Client.RequestError | undefined): void => {
  if (error === undefined) {
    isAccepted ||= hasValue
    return
  }
  if (isAccepted && (error.status !== 403 || Client.isOutOfScope(error))) return

  refusal = explain(error)
  isAccepted = false
  use("")
}

const unlock = (event: SubmitEvent): void => {
  event.preventDefault()
  const input = (event.currentTarget as HTMLFormElement).querySelector("input")
  const token = input?.value.trim().replace(/^token:?\s*/i, "") ?? ""
  if (input === null || token === "") return

  input.value = ""
  refusal = undefined
  use(/^[\w-]{1,100}$/.test(token) ? token : "-")
}

/** The input is not a password field, because browsers would save the token and autofill it into pages served by
 * functions. */
const renderForm = (): Element =>
  h(
    "form",
    { class: "lock", autocomplete: "off", onSubmit: unlock },
    h("h1", {}, "Welcome to Shoal."),
    h("p", {}, ...withCode("Run `shoal ui` in a terminal, and paste the token it prints, or an access token.")),
    h(
      "div",
      {},
      h("input", {
        ref: arrive,
        class: "token",
        type: "text",
        name: "shoal-token",
        "aria-label": "Token",
        placeholder: "Token",
        autocomplete: "off",
        autocapitalize: "off",
        spellcheck: false
      }),
      h("button", { class: "primary" }, Client.getToken() === "" ? "Open" : "Opening …")
    ),
    h("p", { class: "bad", role: "alert" }, ...withCode(refusal ?? ""))
  )

/** `trouble` is the reason why the cluster has not loaded yet. */
export const view = (trouble: string | undefined): Element =>
  isAccepted ? h("p", { class: "lock", role: "status" }, trouble ?? "Opening …") : renderForm()
