/** Sends DNS messages over TCP, which needs no retransmission and has no truncated responses. */
import { randomInt } from 'node:crypto'
import { connect } from 'node:net'
import * as dnsPacket from 'dns-packet'
import { withDeadline } from '../../time/deadline.ts'
import { parseServer } from '../acme/zones.ts'

const TIMEOUT_MS = 5_000

export type Response = dnsPacket.DecodedPacket & { readonly rcode: string }

export function exchange(server: string, message: Buffer, parent: AbortSignal): Promise<Response> {
  return withDeadline(parent, TIMEOUT_MS, async (signal) => {
    const socket = connect({ ...parseServer(server), signal })
    socket.write(Buffer.concat([uint16(message.length), message]))
    let received = Buffer.alloc(0)
    for await (const chunk of socket) {
      received = Buffer.concat([received, chunk])
      if (received.length >= 2 && received.length >= 2 + received.readUInt16BE())
        return dnsPacket.decode(received.subarray(2)) as Response
    }
    throw new Error('the connection was closed')
  }).catch((cause: NodeJS.ErrnoException) => {
    throw new Error(`cannot reach the DNS server ${server} over TCP: ${cause.message || cause.code}`, { cause })
  })
}

export function query(
  server: string,
  name: string,
  type: dnsPacket.RecordType,
  signal: AbortSignal,
): Promise<Response> {
  const packet = { id: randomInt(0x1_0000), flags: dnsPacket.RECURSION_DESIRED, questions: [{ name, type }] }
  return exchange(server, dnsPacket.encode(packet), signal)
}

export const uint16 = (...values: number[]): Buffer => Buffer.from(values.flatMap((one) => [one >> 8, one & 0xff]))
