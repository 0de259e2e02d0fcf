// deadline: 60 s
/** The monitor of the WireGuard sessions, on a real device whose only peer never answers. */
import * as assert from 'uvu/assert'
import { runOrThrow } from '../../lib/os/command.ts'
import { WIREGUARD_DEVICE } from '../../node-agent/network/names.ts'
import { ensureDevice } from '../../node-agent/network/wireguard/device.ts'
import { ensureKey } from '../../node-agent/network/wireguard/key.ts'
import { createWireguardMonitor } from '../../node-agent/network/wireguard/monitor.ts'
import { moveToOwnNetwork, NAMESPACE_REQUIREMENTS } from '../support/lab/own-namespaces.ts'
import { suiteOf } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'
import { until } from '../support/until.ts'

moveToOwnNetwork()

const test = suiteOf('the WireGuard monitor', { needs: [...NAMESPACE_REQUIREMENTS, 'wireguard'] })

test('a silent peer is reported although the configuration changed during a poll', async () => {
  const [own, other] = [await ensureKey(tempDir(), []), await ensureKey(tempDir(), [])]
  const peer = {
    name: 'm2',
    address: '10.244.2.0',
    endpoints: [],
    allowedIPs: ['10.244.2.0/24'],
    isDisconnected: false,
  }
  const config = { ...own, port: 51_820, peers: new Map([[other.publicKey, peer]]) }
  const monitor = createWireguardMonitor(() => {})
  const stop = new AbortController()
  await ensureDevice()
  const running = monitor.start(stop.signal)
  try {
    await monitor.configure(config)
    const reconfigure = () => monitor.configure(config).then(monitor.disconnected)
    assert.equal(await until(reconfigure, { what: 'the silent peer', timeoutMs: 8_000 }), ['m2'])
  } finally {
    stop.abort()
    await running
    await runOrThrow('ip', ['link', 'delete', WIREGUARD_DEVICE])
  }
})

test.run()
