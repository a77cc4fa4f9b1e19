/** Recognizes the file names that build tools derive from a file's content. PURE. */

/** Directories in which frameworks put only such files. */
const directories = /\/(?:_next\/static|_app\/immutable|_astro|_nuxt(?!\/builds\/latest\.json$))\//

/** The types of files that pages load. Documents and downloads are left out, because their removal is deliberate. */
const extensions =
  /(?:\.(?:chunk|bundle|min|module))?\.(?:(m?js|css)(?:\.map)?|wasm|json|woff2?|[ot]tf|eot|svg|png|jpe?g|gif|webp|avif|ico|mp[34]|webm)$/

/** Whether eight characters could be part of an ordinary name, such as `SemiBold`, `1200x630` or `IMG_2024`. */
const isWords = (tag: string): boolean => /^(?:[-_]|\d+x\d+|\d+|[A-Z]{2,}(?![a-z\d])|[A-Z]?[a-z]{2,}|v\d)+$/.test(tag)

/** `certain` is safe to cache forever, and so is `hashed` if a bundler's output refers to it. `likely` also covers scripts and styles whose hash happens to look like a word or
 * is very short; those are kept available after a deploy, but still revalidated. */
export const classify = (path: string): "certain" | "hashed" | "likely" | undefined => {
  if (directories.test(path)) return path.endsWith(".html") ? undefined : "certain"
  const name = path.slice(path.lastIndexOf("/") + 1)
  const extension = name.length > 255 ? null : extensions.exec(name)
  if (extension === null) return undefined
  const stem = name.slice(0, extension.index)
  const isCode = extension[1] !== undefined
  const isInAssets = /\/(?:assets|static)\//.test(path)
  // A file that is named after an ID, such as a UUID, can be replaced under the same name.
  const hex = (isCode || isInAssets ? /(?:^|[.-])([\da-f]{8,128})$/ : /\.([\da-f]{8,128})$/).exec(stem)?.[1] ?? ""
  if (/\d[a-f]|[a-f]\d/.test(hex) && !/[\da-f]{4}-[\da-f]{12}$/.test(stem)) return isCode ? "certain" : "hashed"
  const tag = isCode || isInAssets ? /[.-]([\w-]{8})$/.exec(stem)?.[1] ?? "" : ""
  if (/[A-Z]/.test(tag) && !isWords(tag) && (isCode || /[a-z]/.test(tag))) return "hashed"
  const isLikely = /[A-Z\d]/.test(tag.slice(1)) || (isInAssets && /-(?=[a-f]*\d)[\da-f]{3,}$/.test(stem))
  return isCode && isLikely ? "likely" : undefined
}

/** Whether a file may be a bundler's output, in which case its `references` count. */
export const isOutput = (path: string): boolean =>
  path === "/index.html" || (/\.(?:m?js|css)$/.test(path) && /^(?:certain|hashed)$/.test(classify(path) ?? ""))

/** Lists the hashed file names in a bundler's output. A page counts only if it has Vite's or webpack's script tag. */
export const references = (path: string, text: string): ReadonlyArray<string> =>
  path.endsWith(".html") && !/<script (?:type="module" crossorigin|defer="defer") src=/.test(text)
    ? []
    : text.match(/(?<=[/"'`(=])[\w.~@-]{8,250}\.\w{2,5}(?=["'`)?#\s]|$)/g)
      ?.filter((name) => classify(`/assets/${name}`) === "hashed") ?? []
