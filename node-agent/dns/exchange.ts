/** Sends one DNS query to one upstream server. */
import { randomInt } from 'node:crypto'
import { createSocket } from 'node:dgram'
import { connect, isIP } from 'node:net'
import { HEADER_BYTES, type Transport } from './message.ts'

const PORT = 53

/** Uses a fresh source port and a random ID, which makes forged responses hard. Waits until `signal` fires, then rejects. */
export async function exchange(
  server: string,
  packet: Buffer,
  transport: Transport,
  signal: AbortSignal,
): Promise<Buffer> {
  signal.throwIfAborted()
  const question = Buffer.from(packet)
  question.writeUInt16BE(randomInt(65_536), 0)
  return transport === 'udp' ? exchangeUdp(server, question, signal) : exchangeTcp(server, question, signal)
}

function isAnswerTo(question: Buffer, answer: Buffer): boolean {
  return answer.length >= HEADER_BYTES && answer.readUInt16BE(0) === question.readUInt16BE(0) && answer.readInt8(2) < 0
}

function exchangeUdp(server: string, question: Buffer, signal: AbortSignal): Promise<Buffer> {
  const socket = createSocket(isIP(server) === 6 ? 'udp6' : 'udp4')
  const answered = new Promise<Buffer>((resolve, reject) => {
    signal.addEventListener('abort', () => reject(new Error(`${server} did not respond`)), { once: true })
    socket.on('error', reject).on('message', (answer) => isAnswerTo(question, answer) && resolve(answer))
    socket.once('connect', () => socket.send(question)).connect(PORT, server)
  })
  return answered.finally(() => socket.close())
}

function exchangeTcp(server: string, question: Buffer, signal: AbortSignal): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const socket = connect(PORT, server)
    signal.addEventListener('abort', () => socket.destroy(new Error(`${server} did not respond`)), { once: true })
    let text = Buffer.alloc(0)
    socket.once('error', reject).once('close', () => reject(new Error(`${server} closed the connection`)))
    socket.on('data', (chunk) => {
      text = Buffer.concat([text, chunk])
      if (text.length < 2 || text.length < 2 + text.readUInt16BE(0)) return
      const answer = text.subarray(2, 2 + text.readUInt16BE(0))
      if (isAnswerTo(question, answer)) resolve(answer)
      socket.destroy()
    })
    socket.write(framed(question))
  })
}

/** Prefixes the length, as DNS over TCP requires. */
export function framed(packet: Buffer): Buffer {
  const length = Buffer.alloc(2)
  length.writeUInt16BE(packet.length)
  return Buffer.concat([length, packet])
}
