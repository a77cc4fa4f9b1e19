/** Draws latencies from a distribution. PURE. */
import * as Prng from "../../library/swim/Prng.ts"
import type { Latency } from "./Latency.ts"

const normal = (random: Prng.Prng): number =>
  Math.sqrt(-2 * Math.log(1 - Prng.float(random))) * Math.cos(2 * Math.PI * Prng.float(random))

/** Samples a latency in milliseconds. */
export const draw = (self: Latency, random: Prng.Prng): number => {
  switch (self._tag) {
    case "Uniform":
      return self.from + (self.to - self.from) * Prng.float(random)
    case "Exponential":
      return self.least - self.mean * Math.log(1 - Prng.float(random))
    case "Lognormal":
      return self.median * Math.exp(self.sigma * normal(random))
    case "Table": {
      const last = self.quantiles.length - 1
      const place = Prng.float(random) * last
      const low = self.quantiles[Math.floor(place)] ?? 0
      const high = self.quantiles[Math.min(last, Math.floor(place) + 1)] ?? low
      return low + (high - low) * (place - Math.floor(place))
    }
  }
}
