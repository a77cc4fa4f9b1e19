/** Serves the dashboard at `/ui`. The page is public because it contains no data or secrets.
 *
 * Functions serve pages from the same host and port. To isolate the dashboard from their windows, storage and service
 * workers, the CSP `sandbox` directive gives it an opaque origin. `Cross-Origin-Opener-Policy` is omitted: browsers
 * reject it on sandboxed documents, and the opaque origin already blocks openers. */
import * as Crypto from "node:crypto"
import { fileURLToPath } from "node:url"
import type * as Exchange from "../http/Exchange.ts"

const main = new URL("../../../platform/dashboard/DashboardMain.ts", import.meta.url)

/** Loads the dashboard's HTML. In a source checkout, it is rebuilt whenever the sources change. */
const load = async (): Promise<string> => {
  if (main.pathname.endsWith(".ts")) {
    return (await import("./DashboardBuild.ts")).current(fileURLToPath(new URL(".", main)))
  }
  const built: { readonly default: string } = await import(main.href)
  return built.default
}

const hashOf = (html: string, tag: string): string => {
  const text = new RegExp(`<${tag}>([^]*?)</${tag}>`).exec(html)?.[1] ?? ""
  return `'sha256-${Crypto.createHash("sha256").update(text).digest("base64")}'`
}

const policy = (html: string): string =>
  [
    "default-src 'none'",
    `script-src ${hashOf(html, "script")}`,
    `style-src ${hashOf(html, "style")}`,
    "img-src data:",
    "connect-src 'self'",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
    "require-trusted-types-for 'script'",
    "trusted-types 'none'",
    // An app's domain opens in a new tab, as an ordinary page without an opener.
    "sandbox allow-scripts allow-forms allow-popups allow-popups-to-escape-sandbox"
  ].join("; ")

const headers = (html: string): ReadonlyArray<string> => [
  "Content-Security-Policy",
  policy(html),
  "X-Frame-Options",
  "DENY",
  "X-Content-Type-Options",
  "nosniff",
  "Referrer-Policy",
  "no-referrer",
  "Cross-Origin-Resource-Policy",
  "same-origin",
  "Cache-Control",
  "no-store"
]

export const answer = (exchange: Exchange.Exchange): void => {
  const { method } = exchange.request
  if (method !== "GET" && method !== "HEAD") return exchange.error("method-not-allowed", {}, ["Allow", "GET, HEAD"])
  load().then(
    (html) => exchange.answer(200, "text/html; charset=utf-8", html, headers(html)),
    (error: unknown) => exchange.error("unavailable", { message: `failed to build the dashboard: ${String(error)}` })
  )
}
