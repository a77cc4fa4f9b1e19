/** Shrinks screenshots by quantizing colors, since dithered gradients compress poorly. */
import * as Zlib from "node:zlib"

interface Chunk {
  readonly type: string
  readonly data: Buffer
}

const chunksOf = (png: Buffer): ReadonlyArray<Chunk> => {
  const chunks: Array<Chunk> = []
  for (let at = 8; at < png.length;) {
    const length = png.readUInt32BE(at)
    chunks.push({ type: png.toString("latin1", at + 4, at + 8), data: png.subarray(at + 8, at + 8 + length) })
    at += length + 12
  }
  return chunks
}

const chunk = ({ data, type }: Chunk): Buffer => {
  const body = Buffer.concat([Buffer.from(type, "latin1"), data])
  const [length, sum] = [Buffer.alloc(4), Buffer.alloc(4)]
  length.writeUInt32BE(data.length)
  sum.writeUInt32BE(Zlib.crc32(body))
  return Buffer.concat([length, body, sum])
}

/** Applies a PNG filter's predictor. */
const predict = (filter: number, left: number, up: number, corner: number): number => {
  if (filter === 1) return left
  if (filter === 2) return up
  if (filter === 3) return (left + up) >> 1
  if (filter !== 4) return 0
  const [a, b, c] = [Math.abs(up - corner), Math.abs(left - corner), Math.abs(left + up - 2 * corner)]
  return a <= b && a <= c ? left : b <= c ? up : corner
}

/** Shrinks an opaque PNG. `step` is the quantization interval. */
export const shrink = (png: Buffer, step = 4): Buffer => {
  const chunks = chunksOf(png)
  const head = chunks.find(({ type }) => type === "IHDR")?.data ?? Buffer.alloc(13)
  const [width, height, colours] = [head.readUInt32BE(0), head.readUInt32BE(4), head[9]]
  if (colours !== 2) throw new Error("not a picture of three colours")
  const raw = Zlib.inflateSync(Buffer.concat(chunks.filter(({ type }) => type === "IDAT").map(({ data }) => data)))
  const row = width * 3
  const pixels = Buffer.alloc(row * height)
  const at = (x: number, y: number): number => x < 0 || y < 0 ? 0 : pixels[y * row + x] ?? 0
  for (let y = 0; y < height; y++) {
    const filter = raw[y * (row + 1)] ?? 0
    for (let x = 0; x < row; x++) {
      const value = (raw[y * (row + 1) + 1 + x] ?? 0) + predict(filter, at(x - 3, y), at(x, y - 1), at(x - 3, y - 1))
      pixels[y * row + x] = value
    }
  }
  for (let i = 0; i < pixels.length; i++) pixels[i] = Math.min(255, Math.round((pixels[i] ?? 0) / step) * step)
  const lines = Buffer.alloc((row + 1) * height)
  for (let y = 0; y < height; y++) {
    lines[y * (row + 1)] = 2
    for (let x = 0; x < row; x++) lines[y * (row + 1) + 1 + x] = at(x, y) - at(x, y - 1)
  }
  return Buffer.concat([
    png.subarray(0, 8),
    chunk({ type: "IHDR", data: head }),
    chunk({ type: "IDAT", data: Zlib.deflateSync(lines, { level: 9, memLevel: 9 }) }),
    chunk({ type: "IEND", data: Buffer.alloc(0) })
  ])
}
