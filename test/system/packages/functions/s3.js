import { GetObjectCommand, S3Client } from "@aws-sdk/client-s3"

export default async (_request, env) => {
  const client = new S3Client({
    endpoint: env.STORE,
    region: "local",
    forcePathStyle: true,
    credentials: { accessKeyId: "test", secretAccessKey: "test" }
  })
  const { Body } = await client.send(new GetObjectCommand({ Bucket: "bucket", Key: "a/key" }))
  return new Response(await Body.transformToString())
}
