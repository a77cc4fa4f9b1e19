/** Formats a platform error as HTML for browsers and as JSON for other clients. PURE. */
import * as CallError from "../dispatch/CallError.ts"

interface Request {
  readonly url: string
  readonly callId: string
  readonly request: { readonly headers: { readonly accept?: string | undefined } }
}

/** Browsers rank other types below HTML. Java's `HttpURLConnection` does too, but programs that use it expect JSON. */
const isBrowser = ({ request: { headers: { accept = "" } }, url }: Request): boolean =>
  /^text\/html\s*(?:,|$)/i.test(accept) && !/json|image\/gif, image\/jpeg, \*|\*\/\*\s*(?:,|$)/i.test(accept) &&
  !url.startsWith("/system/")

const titles: Readonly<Record<number, string>> = {
  404: "Page not found",
  413: "Upload too large",
  429: "Too many requests",
  503: "Temporarily unavailable",
  504: "The request took too long"
}

const escape = (text: string): string => text.replace(/[&<>"']/g, (character) => `&#${character.charCodeAt(0)};`)

export const render = (
  request: Request,
  reason: CallError.Reason,
  detail: CallError.Detail = {}
): { readonly type: string; readonly body: string } => {
  if (!isBrowser(request)) return { type: "application/json", body: CallError.body(reason, request.callId, detail) }
  const status = CallError.status(reason)
  const title = titles[status] ?? (status < 500 ? "Invalid request" : "Something went wrong")
  const callId = escape(request.callId)
  const body = `<!doctype html>
<html lang="en">
<meta name="viewport" content="width=device-width">
<meta name="color-scheme" content="light dark">
<title>${status} ${title}</title>
<body style="font: 1rem/1.5 system-ui, sans-serif; max-width: 36rem; margin: 15vh auto; padding: 0 1rem">
<h1>${title}</h1>
${CallError.retryAfter(reason, detail) === undefined ? "" : "<p>Try again in a moment.</p>"}
<p><small>Error ${status}: ${escape(CallError.describe(reason, detail) ?? reason)}<br>Call ID: ${callId}</small></p>
</html>
`
  return { type: "text/html; charset=utf-8", body }
}
