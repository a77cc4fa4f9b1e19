/** Captures the private `AbortController` of a `Request`, so that aborting a call also aborts any copies of its
 * request.
 *
 * Passing a signal to the `Request` constructor is slow enough to take a third of a call's time. Instead, this module
 * replaces the global `AbortController` during construction and keeps the controller that the request creates. */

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

/** Creates a request and captures its controller. `controller` is undefined if Node.js did not use the global
 * `AbortController`. */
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

/** Patches `clone` so that aborting a request also aborts its clones. Node.js does this only for requests created
 * with a `signal`. */
export const install = (prototype: Request = Request.prototype): void => {
  const clone: (this: Request) => Request = Reflect.get(prototype, "clone")
  prototype.clone = function(this: Request): Request {
    const { signal } = this
    const { controller, request } = withController(() => clone.call(this))
    if (controller === undefined) return new Request(request, { signal })
    signal.addEventListener("abort", () => controller.abort(signal.reason), { once: true })
    return request
  }
}
