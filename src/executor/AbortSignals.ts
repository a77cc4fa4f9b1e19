/** Captures the private `AbortController` of a `Request`, so that aborting a call also aborts requests derived from
 * it.
 *
 * Passing in our own signal would cost a third of a call's time, so the global class is swapped while the request
 * is constructed. */

let captured: AbortController | undefined

const capture = (controller: AbortController): void => {
  captured = controller
}

/** The subclass keeps the original class name. */
const makeCapturing = (Plain: typeof AbortController): typeof AbortController =>
  class AbortController extends Plain {
    constructor() {
      super()
      capture(this)
    }
  }

const CapturingController = makeCapturing(AbortController)

/** `controller` is undefined if this version of Node.js does not use the global class. */
export const withController = (
  make: () => Request
): { readonly request: Request; readonly controller: AbortController | undefined } => {
  const original = globalThis.AbortController
  globalThis.AbortController = CapturingController
  try {
    const request = make()
    return { request, controller: captured?.signal === request.signal ? captured : undefined }
  } finally {
    globalThis.AbortController = original
    captured = undefined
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
