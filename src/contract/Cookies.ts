/** Parses the `Cookie` header for the handler types that provide cookies. PURE. */

/** Returns the first value of each cookie, as the client sent it. */
export const parse = (header: string | null | undefined): ReadonlyMap<string, string> => {
  const cookies = new Map<string, string>()
  for (const [, name = "", value = ""] of (header ?? "").matchAll(/(?:^|;)\s*([^=;\s]+)\s*=([^;]*)/g)) {
    if (!cookies.has(name)) cookies.set(name, value.trim())
  }
  return cookies
}

/** Decodes a cookie or a path parameter. Invalid escapes stay as they are. */
export const decode = (text: string): string => {
  try {
    return decodeURIComponent(text)
  } catch {
    return text
  }
}

/** Returns the cookies as Vercel's `req.cookies` has them: unquoted and decoded. */
export const toObject = (header: string | null | undefined): Record<string, string> =>
  Object.fromEntries(parse(header).entries().map(([name, value]) => [name, decode(value.replace(/^"(.*)"$/, "$1"))]))
