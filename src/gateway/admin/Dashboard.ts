/** The page at `/ui`: the same for everybody, for it holds no data and no secret.
 *
 * Boundary: `src/dashboard` is the page; here are its way to the browser and what keeps functions out of it, whose own pages have
 * the same origin. `sandbox` gives the page an origin of its own that nothing shares: no window, frame, storage or service worker of
 * a function reaches it, and its requests carry `Origin: null`. That excludes `Cross-Origin-Opener-Policy`, with which browsers
 * refuse a sandboxed document; without a shared origin an opener reads nothing either. */
import * as Crypto from "node:crypto"
import { fileURLToPath } from "node:url"
import type * as Exchange from "../http/Exchange.ts"

const main = new URL("../../dashboard/DashboardMain.ts", import.meta.url)

/** The whole page. In a checkout it is made of the sources, anew after a change of them. */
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
    "sandbox allow-scripts allow-forms"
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
    (error: unknown) => exchange.error("unavailable", { message: `the page cannot be built: ${String(error)}` })
  )
}
