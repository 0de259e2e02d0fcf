/** Short-lived certificates are renewed while in use, without disruption. */
import { KubeConfig } from '@kubernetes/client-node'
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startApiServer } from '../../../api-server/main.ts'
import { Namespace } from '../../../crds/index.ts'
import { connect } from '../../../lib/client/client.ts'
import { fetchServedCertificate } from '../../support/auth/served-certificate.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('renewal')
const LIFE_SECONDS = 12
const GENERATIONS = 3
const CALLERS = 8

test("a server renews its own and its clients' certificates under load, and no call fails", async () => {
  const dataDir = tempDir()
  const server = await startApiServer({
    dataDir,
    listen: '127.0.0.1:0',
    store: 'memory',
    certificateDays: LIFE_SECONDS / 86_400,
    log: pino({ level: 'silent' }),
  })
  const kubeconfig = new KubeConfig()
  kubeconfig.loadFromString(await server.controllersKubeconfig())
  const client = connect({ kubeconfig, maxAgeMs: 100 })
  const stop = new AbortController()
  let answered = 0
  const callers = Array.from({ length: CALLERS }, async () => {
    while (!stop.signal.aborted) {
      await client.get(Namespace, 'default')
      answered++
    }
  })
  const seen = new Set<string>()
  const all = Promise.all(callers)
  try {
    await Promise.race([
      all,
      until(
        async () =>
          seen.add((await fetchServedCertificate(Number(new URL(server.url).port))).serialNumber).size >= GENERATIONS,
        {
          what: `${GENERATIONS} certificates`,
          timeoutMs: 60_000,
        },
      ),
    ])
    assert.ok(answered > 0)
  } finally {
    stop.abort()
    await all.catch(() => undefined)
    await client.close()
    await server.close()
  }
})

test.run()
