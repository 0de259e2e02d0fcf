/** A gRPC health server on loopback. It reports SERVING for every service except `tired`. */
import { Server, ServerCredentials, type ServerUnaryCall, type sendUnaryData } from '@grpc/grpc-js'
import { requestFor } from '../../../node-agent/pods/probes/grpc.ts'

export interface GrpcHealth extends Disposable {
  readonly port: number
}

const asIs = (bytes: Buffer) => bytes
const METHOD = {
  path: '/grpc.health.v1.Health/Check',
  requestStream: false,
  responseStream: false,
  requestSerialize: asIs,
  requestDeserialize: asIs,
  responseSerialize: asIs,
  responseDeserialize: asIs,
}

export async function startGrpcHealth(): Promise<GrpcHealth> {
  const server = new Server()
  const Check = ({ request }: ServerUnaryCall<Buffer, Buffer>, reply: sendUnaryData<Buffer>) =>
    reply(null, Buffer.from([8, request.equals(requestFor('tired')) ? 2 : 1]))
  server.addService({ Check: METHOD }, { Check })
  const port = await new Promise<number>((resolve, reject) =>
    server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (error, bound) =>
      error ? reject(error) : resolve(bound),
    ),
  )
  return { port, [Symbol.dispose]: () => server.forceShutdown() }
}
