/** Network latency distributions. All times are in milliseconds. PURE. */
import * as Schema from "effect/Schema"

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
