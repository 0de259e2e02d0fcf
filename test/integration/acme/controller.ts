/** The ACME controller, running in the test's process with the controllers' role. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import pino from 'pino'
import { createAcme } from '../../../controllers/acme/index.ts'
import { Ingress, IngressClass } from '../../../crds/kubernetes/network.ts'
import { connect } from '../../../lib/client/client.ts'
import { createInformer } from '../../../lib/client/informer.ts'
import { group } from '../../../lib/controller/runnable.ts'
import type { TestServer } from '../../support/api/api-server.ts'
import { tempDir } from '../../support/temp-dir.ts'

/** Returns the function that stops it. Its log lines and Events are appended to `output`. */
export async function runController(
  fleet: TestServer,
  options: { httpPort: number; firstBackoffMs: number },
  output: string[] = [],
): Promise<() => Promise<void>> {
  const kubeconfigPath = join(tempDir(), 'kubeconfig')
  writeFileSync(kubeconfigPath, await fleet.controllersKubeconfig())
  const log = pino({ level: 'debug' }, { write: (line) => void output.push(line) })
  const client = connect({ kubeconfigPath })
  const ingresses = createInformer({ client, kind: Ingress, log })
  const ingressClasses = createInformer({ client, kind: IngressClass, log })
  const events = { record: (_: unknown, details: object) => void output.push(JSON.stringify(details)) }
  const acme = createAcme({ client, ingresses, ingressClasses, events, log, ...options })
  const stop = new AbortController()
  const running = group('test', [ingresses, ingressClasses, acme]).start(stop.signal)
  return async () => {
    stop.abort()
    await running
    await client.close()
  }
}
