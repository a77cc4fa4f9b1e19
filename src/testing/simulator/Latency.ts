/** Network latency distributions. All times are in milliseconds. PURE. */
import * as Schema from "effect/Schema"
import * as Prng from "../../library/swim/Prng.ts"

const Uniform = Schema.TaggedStruct("Uniform", { from: Schema.Finite, to: Schema.Finite })
/** A fixed minimum plus an exponentially distributed delay. */
const Exponential = Schema.TaggedStruct("Exponential", { least: Schema.Finite, mean: Schema.Finite })
/** A `sigma` of 0.3 models a stable network, and 1 a very jittery one. */
const Lognormal = Schema.TaggedStruct("Lognormal", { median: Schema.Finite, sigma: Schema.Finite })
/** Interpolates between evenly spaced, ascending quantiles. */
const Table = Schema.TaggedStruct("Table", { quantiles: Schema.Array(Schema.Finite) })

/** A distribution of one-way latencies, in milliseconds. */
export const Latency = Schema.Union([Uniform, Exponential, Lognormal, Table])
export type Latency = typeof Latency.Type

/** A local network: 0.2 ms plus an exponential delay averaging 0.3 ms. */
export const lan: Latency = { _tag: "Exponential", least: 0.2, mean: 0.3 }
/** A link between data centers, with a median of 40 ms. */
export const wan: Latency = { _tag: "Lognormal", median: 40, sigma: 0.4 }

const normal = (random: Prng.Prng): number =>
  Math.sqrt(-2 * Math.log(1 - Prng.float(random))) * Math.cos(2 * Math.PI * Prng.float(random))

/** Samples a latency in milliseconds.
 * @internal */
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

/** Returns an error message if the distribution is invalid. */
export const problem = (self: Latency): string | undefined => {
  switch (self._tag) {
    case "Uniform":
      return self.from >= 0 && self.to >= self.from ? undefined : "must satisfy 0 <= from <= to"
    case "Exponential":
      return self.least >= 0 && self.mean >= 0 ? undefined : "must satisfy least >= 0 and mean >= 0"
    case "Lognormal":
      return self.median > 0 && self.sigma >= 0 ? undefined : "must satisfy median > 0 and sigma >= 0"
    case "Table":
      return self.quantiles.length > 0 && self.quantiles.every((ms, i) => ms >= 0 && ms >= (self.quantiles[i - 1] ?? 0))
        ? undefined
        : "must list non-negative quantiles in ascending order"
  }
}
