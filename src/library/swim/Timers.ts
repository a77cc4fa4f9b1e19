/** A min-heap of timers, packed into one typed array. Timers cannot be canceled, so handlers must ignore stale ones.
 * PURE.
 *
 * Invariants: M7 (timers with equal deadlines fire in insertion order). */
export interface Timer {
  readonly at: number
  readonly order: number
  readonly kind: number
  readonly a: number
  readonly b: number
}

export interface Timers {
  /** `width` numbers per timer: deadline, order, kind, a, b. */
  heap: Float64Array
  size: number
  order: number
}

const width = 5

export const make = (): Timers => ({ heap: new Float64Array(8 * width), size: 0, order: 0 })

const get = (heap: Float64Array, place: number): number => heap[place] ?? 0

const isBefore = (heap: Float64Array, place: number, at: number, order: number): boolean => {
  const own = get(heap, place)
  return own < at || (own === at && get(heap, place + 1) < order)
}

/** Copies a timer. Five assignments are faster than `copyWithin`. */
const move = (heap: Float64Array, from: number, to: number): void => {
  heap[to] = get(heap, from)
  heap[to + 1] = get(heap, from + 1)
  heap[to + 2] = get(heap, from + 2)
  heap[to + 3] = get(heap, from + 3)
  heap[to + 4] = get(heap, from + 4)
}

export const set = (self: Timers, at: number, kind: number, a = 0, b = 0): void => {
  let place = self.size++ * width
  if (place === self.heap.length) {
    const grown = new Float64Array(place * 2)
    grown.set(self.heap)
    self.heap = grown
  }
  const { heap } = self
  const order = self.order++
  while (place > 0) {
    const up = ((place / width - 1) >> 1) * width
    if (isBefore(heap, up, at, order)) break
    move(heap, up, place)
    place = up
  }
  heap[place] = at
  heap[place + 1] = order
  heap[place + 2] = kind
  heap[place + 3] = a
  heap[place + 4] = b
}

/** Returns the earliest deadline, or `Infinity` if there are no timers. */
export const first = (self: Timers): number => self.size === 0 ? Infinity : get(self.heap, 0)

/** These accessors peek at the earliest timer. The heap must not be empty. */
export const firstKind = (self: Timers): number => get(self.heap, 2)
export const firstA = (self: Timers): number => get(self.heap, 3)
export const firstB = (self: Timers): number => get(self.heap, 4)

/** Removes the earliest timer. The heap must not be empty. */
export const drop = (self: Timers): void => {
  const { heap } = self
  const size = --self.size * width
  const at = get(heap, size)
  const order = get(heap, size + 1)
  let place = 0
  while (true) {
    let down = 2 * place + width
    if (down >= size) break
    const right = down + width
    if (right < size && isBefore(heap, right, get(heap, down), get(heap, down + 1))) down = right
    if (!isBefore(heap, down, at, order)) break
    move(heap, down, place)
    place = down
  }
  move(heap, size, place)
}

/** Removes and returns the first timer due at `now`. */
export const due = (self: Timers, now: number): Timer | undefined => {
  if (first(self) > now || self.size === 0) return undefined
  const { heap } = self
  const timer: Timer = { at: get(heap, 0), order: get(heap, 1), kind: get(heap, 2), a: get(heap, 3), b: get(heap, 4) }
  drop(self)
  return timer
}

/** Postpones every timer by the same amount. */
export const shift = (self: Timers, by: number): void => {
  for (let place = 0; place < self.size * width; place += width) self.heap[place] = get(self.heap, place) + by
}
