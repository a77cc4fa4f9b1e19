/** Draws a line chart as SVG. Both axes are linear and start at zero. */

export interface Chart {
  readonly title: string
  readonly axis: string
  readonly positions: ReadonlyArray<number>
  readonly series: ReadonlyArray<{ readonly name: string; readonly values: ReadonlyArray<number> }>
}

const size = { width: 720, height: 360 }
const area = { left: 56, right: 560, top: 48, bottom: 308 }
const colors = ["#d55e00", "#6b7280", "#009e73", "#0072b2"]

/** Returns round values from zero to at least `max`. */
const ticksTo = (max: number): ReadonlyArray<number> => {
  const unit = 10 ** Math.floor(Math.log10(max / 5))
  const step = unit * ([1, 2, 5].find((each) => each * unit * 5 >= max) ?? 10)
  return Array.from({ length: Math.ceil(max / step) + 1 }, (_, index) => index * step)
}

export const render = ({ axis, positions, series, title }: Chart): string => {
  const columns = ticksTo(Math.max(...positions))
  const rows = ticksTo(Math.max(...series.flatMap(({ values }) => values)))
  const xOf = (value: number) => Math.round(area.left + (area.right - area.left) * value / Math.max(...columns))
  const yOf = (value: number) => Math.round(area.bottom - (area.bottom - area.top) * value / Math.max(...rows))
  const text = (x: number, y: number, content: string | number, attributes: string) =>
    `<text x="${x}" y="${y}" ${attributes}>${content}</text>`
  // Labels move up where lines end close together.
  const labelYs = new Map<string, number>()
  for (const { name, values } of series.toSorted((a, b) => (a.values.at(-1) ?? 0) - (b.values.at(-1) ?? 0))) {
    labelYs.set(name, Math.min(yOf(values.at(-1) ?? 0) + 5, ...labelYs.values().map((y) => y - 16)))
  }
  const lines = series.flatMap(({ name, values }, index) => {
    const color = colors[index % colors.length]
    const points = positions.map((position, at) => [xOf(position), yOf(values[at] ?? 0)])
    return [
      `<polyline points="${points.join(" ")}" fill="none" stroke="${color}" stroke-width="2"/>`,
      ...points.map(([x, y]) => `<circle cx="${x}" cy="${y}" r="3" fill="${color}"/>`),
      text(xOf(Math.max(...positions)) + 10, labelYs.get(name) ?? 0, name, `fill="${color}"`)
    ]
  })
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${size.width} ${size.height}" font-family="sans-serif" font-size="14">`,
    `<rect width="100%" height="100%" fill="white"/>`,
    text(16, 26, title, `font-weight="bold"`),
    ...rows.flatMap((value) => [
      `<path d="M${area.left} ${yOf(value)}H${area.right}" stroke="#e5e7eb"/>`,
      text(area.left - 8, yOf(value) + 5, value, `text-anchor="end"`)
    ]),
    ...columns.map((value) => text(xOf(value), area.bottom + 20, value, `text-anchor="middle"`)),
    text((area.left + area.right) / 2, size.height - 10, axis, `text-anchor="middle"`),
    ...lines,
    "</svg>\n"
  ].join("\n")
}
