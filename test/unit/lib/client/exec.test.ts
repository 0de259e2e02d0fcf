import { Readable } from 'node:stream'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { WebSocket } from 'ws'
import { sendInput } from '../../../../lib/client/exec.ts'
import { until } from '../../../support/until.ts'

const test = suite('input of a remote command')

test("a long input is interleaved with pongs, which satisfy the agent's keepalive on a slow link", async () => {
  const frames: (number | 'pong')[] = []
  const socket = {
    pong: () => frames.push('pong'),
    send: (message: Buffer, ...rest: unknown[]) => {
      frames.push(message.length - 1)
      ;(rest.at(-1) as () => void)()
    },
  }
  sendInput(Readable.from([Buffer.alloc(40_000)]), socket as unknown as WebSocket)
  await until(() => frames.includes(1), { what: 'the end of the input' })
  assert.equal(frames, ['pong', 32_768, 'pong', 7_232, 1])
})

test.run()
