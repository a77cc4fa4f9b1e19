/** Resolves URLs to the files of a static site. PURE.
 *
 * A URL is only ever used as a key into the site's file list, so no URL can reach a file outside the site. */

/** Paths are relative to the site's root and start with a slash. */
export type Files = Pick<ReadonlySet<string>, "has">

export type Resolution =
  | { readonly _tag: "File"; readonly path: string; readonly status: 200 | 404 }
  /** A directory was requested without its trailing slash. */
  | { readonly _tag: "AddSlash" }
  | { readonly _tag: "NotFound" }

/** Whether a file may be served. Dotfiles are private, except for the top-level `.well-known` directory. */
export const isPublic = (path: string): boolean => !path.replace(/^\/\.well-known(?=\/)/, "").includes("/.")

/** Decodes a URL's path, or returns undefined if it is malformed or private. */
export const pathOf = (url: string): string | undefined => {
  const raw = url.split("?", 1)[0] ?? ""
  try {
    const path = raw.includes("%") ? decodeURIComponent(raw).normalize() : raw
    return isPublic(path) ? path : undefined
  } catch {
    return undefined
  }
}

export interface Request {
  readonly path: string | undefined
  /** Whether the client's URL ends with a slash. At the root of a mounted site, `path` is `/` either way. */
  readonly hasSlash: boolean
  readonly acceptsHtml: boolean
  readonly spa: boolean
}

const file = (path: string): Resolution => ({ _tag: "File", path, status: 200 })

export const resolve = (files: Files, { acceptsHtml, hasSlash, path, spa }: Request): Resolution => {
  if (path !== undefined) {
    if (files.has(path)) return file(path)
    if (files.has(`${path}.html`)) return file(`${path}.html`)
    const index = `${path.replace(/\/$/, "")}/index.html`
    if (files.has(index)) return hasSlash ? file(index) : { _tag: "AddSlash" }
    // Only pages fall back to index.html. For a missing script or image, the browser needs a 404 rather than HTML.
    const isPage = (acceptsHtml || !path.includes(".", path.lastIndexOf("/"))) && !path.startsWith("/.well-known/")
    if (spa && isPage && files.has("/index.html")) return file("/index.html")
  }
  return files.has("/404.html") ? { _tag: "File", path: "/404.html", status: 404 } : { _tag: "NotFound" }
}
