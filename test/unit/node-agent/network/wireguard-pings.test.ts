import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createPinger } from '../../../../node-agent/network/wireguard/pings.ts'
import { until } from '../../../support/until.ts'

const test = suite('WireGuard pings')
const SILENT = '127.0.0.1'
const ANSWERING = '127.0.0.2'

test('each ping needs its own "port unreachable" from that address', async () => {
  await using sink = createSocket('udp4').bind(0, SILENT)
  await once(sink, 'listening')
  const pinger = createPinger(sink.address().port)
  try {
    for (let round = 0; round < 2; round++) {
      pinger.ping(new Set([SILENT, ANSWERING]))
      assert.not.ok(pinger.hasAnswered(ANSWERING))
      await once(sink, 'message')
      await until(() => pinger.hasAnswered(ANSWERING), { what: 'the answer' })
      assert.not.ok(pinger.hasAnswered(SILENT))
    }
  } finally {
    pinger.close()
  }
})

test.run()
