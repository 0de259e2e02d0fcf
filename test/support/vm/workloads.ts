/** The workloads of the VM scenarios, and the state of the machine that runs them. */
import { readFileSync } from 'node:fs'
import * as assert from 'uvu/assert'
import type { Machine } from '../../../crds/machine/machine.ts'
import { commandPath } from '../requirements.ts'
import type { Guest } from './guest.ts'
import { trace } from './host.ts'

export const BUSYBOX = 'busybox:test'

/** The first container writes its pod's name to the volume, and every later one serves that name. */
const SERVE = `test -s /data/index.html || { hostname >/data/index.html; sync; }
trap 'exit 0' TERM; httpd -f -p 8000 -h /data & wait`

const WORKLOADS = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: notes}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: notes}
spec:
  selector: {matchLabels: {app: notes}}
  template:
    metadata: {labels: {app: notes}}
    spec:
      volumes: [{name: data, persistentVolumeClaim: {claimName: notes}}]
      containers:
      - name: web
        image: ${BUSYBOX}
        command: [sh, -c, ${JSON.stringify(SERVE)}]
        resources: {limits: {memory: 64Mi}}
        volumeMounts: [{name: data, mountPath: /data}]
---
apiVersion: v1
kind: Service
metadata: {name: notes}
spec: {type: NodePort, clusterIP: 10.96.0.80, selector: {app: notes}, ports: [{port: 80, targetPort: 8000, nodePort: 30080}]}
`

/** Guests reach no registry, so the image is the host's static busybox. */
export function importBusyboxOnGuest(guest: Guest): Promise<string> {
  const script = `mkdir -p /tmp/image/bin; cd /tmp/image; base64 -d >bin/busybox; chmod 755 bin/busybox
for name in sh cat hostname httpd ls nslookup sleep sync test touch wget; do ln -s busybox bin/$name; done
tar -c . | docker import - ${BUSYBOX}`
  return guest.run(script, readFileSync(commandPath('busybox') ?? '/bin/busybox').toString('base64'))
}

/** Expects that web.service has been applied. */
export async function deployWorkloads(guest: Guest): Promise<void> {
  await importBusyboxOnGuest(guest)
  await guest.kubectl('create --validate=false -f -', WORKLOADS)
  await guest.run(`echo ${await waitForWorkloads(guest)} >/var/first-pod; sync`)
}

/** Waits until the unit and the Service respond, and returns the content of the volume. */
async function waitForWorkloads(guest: Guest): Promise<string> {
  await guest.until('a ready pod', async () => {
    const { status } = await guest.get<{ status?: { readyReplicas?: number } }>(
      '/apis/apps/v1/namespaces/default/deployments/notes',
    )
    return status?.readyReplicas === 1
  })
  await guest.until('the unit', async () =>
    (await guest.ssh('curl -sS -m 20 localhost:8080')).output.includes('hello from the fleet'),
  )
  return guest.until(
    'the Service',
    async () => /^notes-\S+/.exec((await guest.ssh('curl -sS -m 20 10.96.0.80')).output)?.[0],
  )
}

/** The unit and the pod run, and the volume still holds what the first pod wrote. */
export async function expectWorkloads(guest: Guest): Promise<void> {
  assert.is(await waitForWorkloads(guest), await guest.run('cat /var/first-pod'))
}

type UpdateStatus = NonNullable<NonNullable<Machine['status']>['update']>

export async function updateStatus(guest: Guest) {
  return (await guest.get<Machine>('/apis/flotilla.dev/v1/machines/server')).status?.update
}

/**
 * `version` is the one that the machine runs. Rejects as soon as the update ends in another way. An emulated update takes
 * almost half an hour, so the time limit restarts with each phase that was not seen before.
 */
export async function waitForUpdate(guest: Guest, wanted: { readonly phase: string; readonly version: string }) {
  const isFinal = ({ phase, version }: UpdateStatus) =>
    (phase === wanted.phase && version === wanted.version) ||
    ['Failed', 'FellBack'].includes(phase) ||
    (wanted.phase === 'FellBack' && phase === 'Confirmed')
  const seen = new Set<string>()
  let shown = ''
  const nextPhase = () =>
    guest.until(`${wanted.phase} on ${wanted.version}`, async () => {
      const update = await updateStatus(guest)
      const line = `${update?.phase} on ${update?.version}: ${update?.message ?? ''}`
      if (line !== shown) trace(line)
      shown = line
      return update && (!seen.has(update.phase) || isFinal(update)) ? update : undefined
    })
  let status = await nextPhase()
  while (!isFinal(status)) {
    seen.add(status.phase)
    status = await nextPhase()
  }
  assert.equal({ phase: status.phase, version: status.version }, wanted, JSON.stringify(status))
  return status
}
