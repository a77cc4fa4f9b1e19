/** Signals of requests that follow their call.
 *
 * Every `Request` makes a controller for its signal and keeps it to itself. Who has that controller can abort what was
 * derived from the request as well, `new Request(request)` and `fetch(request)`, at no cost per call; a request that
 * follows a signal of ours costs a third of a whole call. So the class is replaced while a request is made.
 * Boundary: where a request does not make its controller by the global class, there is none to return. */

let made: AbortController | undefined

const keep = (controller: AbortController): void => {
  made = controller
}

/** Has the name of the class it stands for. */
const keeping = (Plain: typeof AbortController): typeof AbortController =>
  class AbortController extends Plain {
    constructor() {
      super()
      keep(this)
    }
  }

const Kept = keeping(AbortController)

/** The request with the controller of its signal. */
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

/** Clones follow only a signal that was given to the request they come from: from now on they follow any. */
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
