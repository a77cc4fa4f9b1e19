/** `shoal ui`: opens the dashboard and prints its login token. The token is not included in the URL, because URLs
 * appear in the browser history and in process lists. */
import * as Effect from "effect/Effect"
import { spawn } from "node:child_process"
import { platform } from "node:os"
import * as Schemas from "../../platform/api/Schemas.ts"
import * as TokenText from "../../platform/tokens/TokenText.ts"
import * as AdminClient from "../client/AdminClient.ts"
import { pick } from "../client/Responses.ts"
import * as Table from "../output/Table.ts"
import { Session } from "../Session.ts"
import * as Inspect from "./Inspect.ts"

type Env = Readonly<Record<string, string | undefined>>

/** Returns the command that opens a URL in a browser, or undefined on a headless system. */
export const opener = (system: string, env: Env): readonly [command: string, ...args: Array<string>] | undefined => {
  if (system === "darwin") return ["open"]
  if (system === "win32") return ["explorer"]
  const hasDisplay = [env["DISPLAY"], env["WAYLAND_DISPLAY"]].some((display) => display !== undefined && display !== "")
  return hasDisplay || env["WSL_DISTRO_NAME"] !== undefined ? ["xdg-open"] : undefined
}

/** Opens the URL in a browser and returns whether that succeeded. */
const openBrowser = (url: URL, env: Env): Effect.Effect<boolean> => {
  const [command, ...args] = opener(platform(), env) ?? []
  if (command === undefined) return Effect.succeed(false)
  const opening = Effect.callback<boolean>((resume) => {
    const child = spawn(command, [...args, url.href], { stdio: "ignore", detached: true })
    child.on("error", () => resume(Effect.succeed(false)))
    // Windows Explorer exits with 1 even on success.
    child.on("exit", (code) => resume(Effect.succeed(code === 0 || command === "explorer")))
    child.unref()
  })
  return Effect.timeoutOrElse(opening, { duration: "3 seconds", orElse: () => Effect.succeed(true) })
}

const TokenResponse = pick(Schemas.PageToken, "token")

export const ui = Effect.fn("Ui.ui")(function*(flags: Inspect.Flags & { readonly noOpen: boolean }) {
  const session = yield* Session
  const { env, print } = session
  const server = yield* AdminClient.server(flags)
  const { token } = yield* AdminClient.call(server, "POST /system/token", { reads: TokenResponse })
  const url = new URL("/ui", server)
  const opened = !flags.noOpen && (yield* openBrowser(url, env))
  // The URL of a tunnel only works while this command runs.
  const hold = session.tunnel === undefined ? Effect.void : Effect.all([
    session.printError("forwarding the dashboard over SSH; press Ctrl-C to stop\n"),
    session.serving,
    Effect.never
  ], { discard: true })
  if (flags.json) return yield* Effect.andThen(Inspect.printJson({ url: url.href, token, opened }), hold)
  const note = TokenText.isToken(token)
    ? "this is your access token, so the dashboard has the same permissions"
    : "it expires when the node stops or the cluster key is removed"
  const dim = (text: string) => Table.paint(text, "dim", Inspect.style(session))
  yield* print(
    `${dim("url  ")}  ${url.href}${opened ? "" : dim("   open this URL in a browser")}\n` +
      `${dim("token")}  ${token}${dim(`   paste this token into the dashboard; ${note}`)}\n`
  )
  yield* hold
})
