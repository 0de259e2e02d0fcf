import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { tempDir } from '../support/temp-dir.ts'
import { bootDisk, startHostServer } from '../support/vm/first-boot.ts'
import { publicKey } from '../support/vm/guest.ts'
import { noCloudCdrom } from '../support/vm/hardware.ts'
import { shell, trace, vmTest } from '../support/vm/host.ts'
import { buildRelease, IMAGE } from '../support/vm/page.ts'
import { BUSYBOX, importBusyboxOnGuest } from '../support/vm/workloads.ts'

const pod = (name: string, script: string, limits = '{}') => `---
apiVersion: v1
kind: Pod
metadata: {name: ${name}}
spec:
  restartPolicy: Never
  containers: [{name: c, image: "${BUSYBOX}", command: [sh, -c, '${script}'], resources: {limits: ${limits}}}]
`

const PODS = [
  pod('nofile', 'ulimit -Sn; ulimit -Hn'),
  pod('oom-child', 'busybox tail /dev/zero; echo "child: $?"; sleep 5; echo survived', '{memory: 32Mi}'),
].join('')

const RESULT = '{.status.phase} {..state.terminated.reason} {..state.terminated.exitCode}'

vmTest('on cgroup v2, exceeding the memory limit kills the whole container, and open files are limited', async () => {
  await buildRelease('1.0')
  const fleet = await startHostServer()
  const cdrom = await noCloudCdrom({
    'meta-data': `local-hostname: worker\npublic-keys: ["${await publicKey()}"]\n`,
    'user-data': fleet.cloudConfig,
  })
  const disk = join(tempDir(), 'disk')
  await shell(`qemu-img create -q -f qcow2 -F qcow2 -b $PWD/${IMAGE} ${disk} 6G`)
  const guest = await bootDisk(`format=qcow2,file=${disk}`, `-machine sata=on ${cdrom}`)
  assert.is(await guest.run('stat --file-system --format %T /sys/fs/cgroup'), 'cgroup2fs')
  await importBusyboxOnGuest(guest)
  const kubectl = (args: string, stdin = '') => guest.kubectl(`--kubeconfig ${fleet.kubeconfig} ${args}`, stdin)
  await kubectl('create --validate=false -f -', PODS)
  const outcomeOf = async (name: string) => {
    const result = await guest.until(`${name} to finish`, async () =>
      /^(?:Succeeded|Failed) .*/.exec(await kubectl(`get pod ${name} -o jsonpath='${RESULT}'`))?.at(0),
    )
    const labels = `-f label=flotilla.dev/pod-name=${name} -f label=flotilla.dev/container=c`
    trace(`${name}: ${result}`)
    return { result, log: await guest.run(`docker logs $(docker ps -aq ${labels})`) }
  }
  assert.equal(await outcomeOf('nofile'), { result: 'Succeeded Completed 0', log: '1048576\n1048576' })
  const { result, log } = await outcomeOf('oom-child')
  assert.is(result, 'Failed OOMKilled 137')
  assert.not.match(log, 'survived')
})
