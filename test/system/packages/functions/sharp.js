import sharp from "sharp"

export default async () => {
  const image = await sharp({ create: { width: 40, height: 20, channels: 3, background: "red" } }).png().toBuffer()
  const { format, height, width } = await sharp(await sharp(image).resize(10).webp().toBuffer()).metadata()
  return Response.json([format, width, height])
}
