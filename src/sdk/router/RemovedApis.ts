/** Restores the APIs that recent versions of Node.js removed. Other platforms run older versions, so their projects
 * often lock packages that still use these. */

/** Without this field, older packages that run Express on Lambda drop every response header. */
const restoreHeadersField = (): void => {
  const { prototype } = process.getBuiltinModule("node:http").OutgoingMessage
  if (Object.hasOwn(prototype, "_headers")) return
  Object.defineProperty(prototype, "_headers", {
    configurable: true,
    get(this: typeof prototype) {
      return this.getHeaders()
    },
    set(this: typeof prototype, fields: Record<string, string> | null) {
      for (const name of this.getHeaderNames()) this.removeHeader(name)
      for (const [name, value] of Object.entries(fields ?? {})) this.setHeader(name, value)
    }
  })
}

/** Older versions of `jsonwebtoken` fail to load without it. */
function SlowBuffer(size: number): Buffer {
  return Buffer.allocUnsafeSlow(size)
}

const typeChecks: Readonly<Record<string, (value: unknown) => boolean>> = {
  isBoolean: (value) => typeof value === "boolean",
  isBuffer: (value) => Buffer.isBuffer(value),
  isDate: (value) => value instanceof Date,
  isError: (value) => value instanceof Error,
  isFunction: (value) => typeof value === "function",
  isNull: (value) => value === null,
  isNullOrUndefined: (value) => value === null || value === undefined,
  isNumber: (value) => typeof value === "number",
  isObject: (value) => typeof value === "object" && value !== null,
  isRegExp: (value) => value instanceof RegExp,
  isString: (value) => typeof value === "string",
  isUndefined: (value) => value === undefined
}

const addMissing = (owner: object, fields: object): void => {
  for (const [name, value] of Object.entries(fields)) if (!(name in owner)) Reflect.set(owner, name, value)
}

/** Cloudflare's Node.js modules have these too. */
export const restoreExports = (): void => {
  addMissing(process.getBuiltinModule("node:buffer"), { SlowBuffer })
  addMissing(process.getBuiltinModule("node:util"), typeChecks)
}

export const restore = (): void => {
  restoreHeadersField()
  restoreExports()
}
