/** Captures the private `AbortController` of a `Request`, so that aborting a call also aborts requests derived from
 * it.
 *
 * Passing in our own signal would cost a third of a call's time, so the global class is swapped while the request
 * is constructed. */

let made: AbortController | undefined

const keep = (controller: AbortController): void => {
  made = controller
}

/** The subclass keeps the original class name. */
const keeping = (Plain: typeof AbortController): typeof AbortController =>
  class AbortController extends Plain {
    constructor() {
      super()
      keep(this)
    }
  }

const Kept = keeping(AbortController)

/** `controller` is undefined if this version of Node.js does not use the global class. */
export const withController = (
  make: () => Request
): { readonly request: Request; readonly controller: AbortController | undefined } => {
  const usual = globalThis.AbortController
  globalThis.AbortController = Kept
  try {
    const request = make()
    return { request, controller: made?.signal === request.signal ? made : undefined }
  } finally {
    globalThis.AbortController = usual
    made = undefined
  }
}

/** Makes clones follow the original request's signal. Node.js only does so for a signal that was passed in. */
export const install = (): void => {
  const clone: (this: Request) => Request = Reflect.get(Request.prototype, "clone")
  Request.prototype.clone = function(this: Request): Request {
    const { signal } = this
    const { controller, request } = withController(() => clone.call(this))
    if (controller === undefined) return new Request(request, { signal })
    signal.addEventListener("abort", () => controller.abort(signal.reason), { once: true })
    return request
  }
}
