/** `shoal ui`: opens the page of a node and prints the token that the page asks for.
 *
 * Boundary: the token is printed and goes nowhere else: an address with it would stay in the history of the browser, and could be
 * read in the list of processes. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Schema from "effect/Schema"
import { spawn } from "node:child_process"
import { platform } from "node:os"
import * as Client from "../Client.ts"
import { CommandError } from "../Failure.ts"
import { Session } from "../Session.ts"
import * as Table from "../Table.ts"
import * as Inspect from "./Inspect.ts"

type Env = Readonly<Record<string, string | undefined>>

/** What opens an address in a browser; undefined where nobody could see one. */
export const opener = (system: string, env: Env): readonly [command: string, ...args: Array<string>] | undefined => {
  if (system === "darwin") return ["open"]
  if (system === "win32") return ["explorer"]
  const isSeen = [env["DISPLAY"], env["WAYLAND_DISPLAY"]].some((display) => display !== undefined && display !== "")
  return isSeen || env["WSL_DISTRO_NAME"] !== undefined ? ["xdg-open"] : undefined
}

/** True when a browser took the address. */
const show = (url: URL, env: Env): Effect.Effect<boolean> => {
  const [command, ...args] = opener(platform(), env) ?? []
  if (command === undefined) return Effect.succeed(false)
  const opening = Effect.callback<boolean>((resume) => {
    const child = spawn(command, [...args, url.href], { stdio: "ignore", detached: true })
    child.on("error", () => resume(Effect.succeed(false)))
    // The explorer of Windows has exit code 1 when it did as told; a browser that stays open is one that shows the page.
    child.on("exit", (code) => resume(Effect.succeed(code === 0 || command === "explorer")))
    child.unref()
  })
  return Effect.timeoutOrElse(opening, { duration: "3 seconds", orElse: () => Effect.succeed(true) })
}

const Answer = Schema.Struct({ token: Schema.String })

const withoutPage = new CommandError({
  message: "this node's version of Shoal has no dashboard",
  remedy: "Choose a newer node with --server URL; `shoal members` shows each node's version."
})

export const ui = Effect.fn("Ui.ui")(function*(flags: Inspect.Flags & { readonly noOpen: boolean }) {
  const session = yield* Session
  const { env, print } = session
  const server = yield* Client.serverUrl(flags.server, env)
  const value = yield* Client.json(server, { method: "POST", path: "/system/token" }).pipe(
    Effect.mapError((error) => error.answer?.["reason"] === "not-found" ? withoutPage : error)
  )
  const { token } = yield* Inspect.decode(Answer, value, "/system/token")
  const url = new URL("/ui", server)
  const opened = !flags.noOpen && (yield* show(url, env))
  if (flags.json) return yield* print(`${Formatter.formatJson({ url: url.href, token, opened }, { space: 2 })}\n`)
  const dim = (text: string) => Table.paint(text, "dim", Inspect.style(session))
  yield* print(
    `${dim("url  ")}  ${url.href}${opened ? "" : dim("   open this address in a browser")}\n` +
      `${dim("token")}  ${token}${
        dim("   paste it into the dashboard; valid until the node stops or the key is removed")
      }\n`
  )
})
