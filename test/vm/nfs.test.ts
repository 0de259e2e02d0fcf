import * as assert from 'uvu/assert'
import { vmTest } from '../support/vm/host.ts'
import { updateByChannel } from '../support/vm/page.ts'
import { BUSYBOX } from '../support/vm/workloads.ts'

const EXPORT = `mkdir -p /srv/share/site; echo hello >/srv/share/site/greeting
echo '/srv/share 10.0.2.15(rw,no_root_squash,no_subtree_check)' >/etc/exports
systemctl start nfs-server`

const OBJECTS = `
apiVersion: v1
kind: PersistentVolume
metadata: {name: share}
spec:
  storageClassName: nfs
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteMany]
  mountOptions: [nfsvers=4.1]
  nfs: {server: 10.0.2.15, path: /srv/share}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: share}
spec: {storageClassName: nfs, accessModes: [ReadWriteMany], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: client}
spec:
  terminationGracePeriodSeconds: 1
  volumes:
  - {name: inline, nfs: {server: 10.0.2.15, path: /srv/share}}
  - {name: read-only, nfs: {server: 10.0.2.15, path: /srv/share, readOnly: true}}
  - {name: claim, persistentVolumeClaim: {claimName: share}}
  containers:
  - name: client
    image: ${BUSYBOX}
    command: [sleep, "100000"]
    volumeMounts:
    - {name: inline, mountPath: /inline}
    - {name: inline, mountPath: /site, subPath: site}
    - {name: read-only, mountPath: /read-only}
    - {name: claim, mountPath: /claim}
`

const countMounts = "cat /proc/[0-9]*/mounts 2>/dev/null | grep -c '^10.0.2.15:' || true"

vmTest('a pod mounts NFS exports inline and through a PersistentVolume, and leaves no mount behind', async () => {
  const guest = await updateByChannel()
  await guest.run(EXPORT)
  await guest.kubectl('create --validate=false -f -', OBJECTS)
  await guest.until('the pod', async () => (await guest.kubectl('get pod client')).includes('Running'))
  const inPod = (script: string) => guest.kubectl(`exec client -- sh -ec '${script}'`)
  assert.is(await inPod('cat /site/greeting /read-only/site/greeting'), 'hello\nhello\n')
  await inPod('echo 1 >/inline/one; echo 2 >/claim/two; echo 3 >/site/three')
  assert.is(await guest.run('cd /srv/share; cat one two site/three'), '1\n2\n3')
  assert.match(await inPod('touch /read-only/four 2>&1 || true'), 'Read-only file system')
  assert.match(await inPod('cat /proc/mounts'), /\/claim nfs4 \S*vers=4\.1/)
  assert.is.not(await guest.run(countMounts), '0')
  await guest.kubectl('delete pod client')
  await guest.until('the mounts to be removed', async () => (await guest.run(countMounts)) === '0')
  assert.is(await guest.run('cd /srv/share; cat one two site/three site/greeting'), '1\n2\n3\nhello')
})
