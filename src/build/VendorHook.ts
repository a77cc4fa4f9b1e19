/** Redirects this package's imports of Effect to the vendored copy, on the current thread. It ships as
 * `vendor/hook.js`, and the library never loads it. */
const vendor = new URL(".", import.meta.url).href
const root = new URL("..", import.meta.url).href
const dependencies = `${root}node_modules/`

const isOwn = (url: string): boolean => url.startsWith(root) && !url.startsWith(dependencies)

process.getBuiltinModule("node:module").registerHooks({
  resolve: (specifier, context, next) => {
    const { parentURL = "" } = context
    if (!isOwn(parentURL)) return next(specifier, context)
    if (/^(effect|@effect\/platform-node)(\/|$)/.test(specifier)) {
      return { url: `${vendor}${specifier}.js`, format: "module", shortCircuit: true }
    }
    // Paths between chunks are exact, so skipping Node's file system lookups is safe and shortens startup.
    return specifier.startsWith(".") && specifier.endsWith(".js")
      ? { url: new URL(specifier, parentURL).href, format: "module", shortCircuit: true }
      : next(specifier, context)
  }
})
