import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { tempDir } from '../../support/temp-dir.ts'
import { bootDisk } from '../../support/vm/first-boot.ts'
import { publicKey } from '../../support/vm/guest.ts'
import { runIsolated, STEP, scenario, shell, startIsolated, trace } from '../../support/vm/host.ts'
import { buildRelease, IMAGE } from '../../support/vm/page.ts'

/** Starts a server on the host, and returns the URL with which a guest joins it. */
async function startServer(dataDir: string): Promise<string> {
  const flags = `--data-dir ${dataDir} --listen 0.0.0.0:6443 --advertise-host 10.0.2.2 --lease-duration 2m`
  await (await startIsolated(`flotilla up --machines 0 ${flags}`)).waitForLine(/^ready: /, STEP)
  await shell(`sed 's|server: .*|server: https://127.0.0.1:6443|' ${dataDir}/kubeconfig >${dataDir}/local`)
  const { stdout, stderr } = await runIsolated([
    'flotilla',
    'token',
    'create',
    '--url',
    '--kubeconfig',
    `${dataDir}/local`,
  ])
  const [credentials] = /#machine:\S+/.exec(stdout) ?? []
  assert.ok(credentials, stdout + stderr)
  return `https://10.0.2.2:6443/${credentials}`
}

scenario('a machine joins a fleet with the cloud-config on a NoCloud drive', async () => {
  await buildRelease('1.0')
  const directory = tempDir()
  const url = await startServer(join(directory, 'server'))
  writeFileSync(join(directory, 'user-data'), `#cloud-config\ncoreos:\n  etcd2: {discovery: "${url}"}\n`)
  writeFileSync(join(directory, 'meta-data'), `local-hostname: seeded\npublic-keys: ["${await publicKey()}"]\n`)
  await shell(`cd ${directory}; mformat -i seed -C -T 4096 -v CIDATA ::; mcopy -i seed user-data meta-data ::`)
  await shell(`qemu-img create -q -f qcow2 -F qcow2 -b $PWD/${IMAGE} ${directory}/disk 6G`)
  const guest = await bootDisk(
    `format=qcow2,file=${directory}/disk`,
    `-drive if=virtio,format=raw,file=${directory}/seed`,
  )
  await guest.kubectl(`--kubeconfig ${directory}/server/local wait --for=condition=Ready machine/seeded --timeout=100s`)
  assert.is(await guest.run('systemctl --failed --no-legend'), '')
  trace('the memory of an idle machine, for the figures in docs/os.md:')
  await guest.run('free --mega; grep -E "^(AnonPages|Slab|Shmem):" /proc/meminfo; ps -eo rss,comm --sort=-rss | head')
})
