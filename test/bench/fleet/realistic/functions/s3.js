import { GetObjectCommand, PutObjectCommand, S3Client } from "@aws-sdk/client-s3"
import { serve } from "./shared.js"

// Explicit settings keep the SDK from looking for credentials elsewhere. A retry would look like a repeated call.
const client = new S3Client({
  endpoint: process.env.UPSTREAM,
  region: "local",
  forcePathStyle: true,
  credentials: { accessKeyId: process.env.API_KEY ?? "none", secretAccessKey: "test" },
  maxAttempts: 1
})

export default serve(
  async (id) => (await client.send(new GetObjectCommand({ Bucket: "items", Key: `${id}` }))).Body.transformToString(),
  (id) => client.send(new PutObjectCommand({ Bucket: "orders", Key: `${id}`, Body: "{}" }))
)
