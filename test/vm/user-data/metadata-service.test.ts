import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { tempDir } from '../../support/temp-dir.ts'
import { bootDisk, startHostServer } from '../../support/vm/first-boot.ts'
import { type Guest, publicKey } from '../../support/vm/guest.ts'
import { shell, startIsolated, trace, vmTest } from '../../support/vm/host.ts'
import { LEAN_KERNEL } from '../../support/vm/page.ts'

/** Records the memory of an idle machine. The delay lets the agent release the memory that its startup needed. */
async function traceIdleMemory(guest: Guest): Promise<void> {
  trace('the memory of an idle machine:')
  await guest.run(`sleep 90; free --mega; grep -E '^(Anon\\w+|Slab|Shmem):' /proc/meminfo
    ps -eo rss,comm --sort=-rss | head`)
}

vmTest('a machine joins a fleet with the user data of a metadata service, which is a mock on loopback', async () => {
  const directory = tempDir()
  const config = { kernelArguments: LEAN_KERNEL, metadataService: { type: 'openstack', url: 'http://10.0.2.2:8001' } }
  writeFileSync(join(directory, 'image.yaml'), JSON.stringify(config))
  await shell(`cd ${directory}; flotilla os build --version 1.0 --out . --config image.yaml
    qemu-img resize -q flotilla-os-1.0.qcow2 6G`)
  const documents = join(directory, 'www/openstack/latest')
  mkdirSync(documents, { recursive: true })
  writeFileSync(
    join(documents, 'meta_data.json'),
    JSON.stringify({ hostname: 'cloudy', public_keys: { a: await publicKey() } }),
  )
  const fleet = await startHostServer()
  const files = 'write_files: [{path: /etc/greeting, content: hello}]\n'
  writeFileSync(join(documents, 'user_data'), fleet.cloudConfig + files)
  await startIsolated(`python3 -m http.server 8001 --bind 127.0.0.1 --directory ${directory}/www`)
  const guest = await bootDisk(`format=qcow2,file=${directory}/flotilla-os-1.0.qcow2`)
  assert.is(await guest.run('hostname; cat /etc/greeting'), 'cloudy\nhello')
  await fleet.waitForMachine(guest, 'cloudy')
  await traceIdleMemory(guest)
})
