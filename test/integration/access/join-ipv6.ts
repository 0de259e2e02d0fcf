/** Simulates an IPv6-only host and a full disk. Runs in private network and mount namespaces; see join-ipv6.test.ts. */
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Machine } from '../../../crds/machine/machine.ts'
import { smallTmpfs } from '../../support/disks/small-disk.ts'
import { runProcess } from '../../support/processes/process.ts'
import { flotilla, startFlotilla, startProduct } from '../../support/processes/product.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const ADDRESS = '2001:db8::1'
const NETWORK = `ip link set lo up
ip link add out0 type veth peer name out1
ip address add ${ADDRESS}/64 dev out0 nodad
ip link set out0 up && ip link set out1 up
ip -6 route add default dev out0`

const created = await runProcess(['sh', '-ec', NETWORK])
assert.is(created.code, 0, created.stderr)
await using server = await startProduct(['server', '--store', 'memory', '--listen', '[::]:6443'])
const { stdout: url } = await flotilla(['token', 'create', '--url'], server)
assert.ok(url.startsWith(`https://[${ADDRESS}]:6443/#machine:`), url)

const configDir = tempDir()
const joined = await flotilla(['join', url, '--name', 'six', '--config-dir', configDir], server)
assert.is(joined.code, 0, joined.stderr)
const place = ['--data-dir', tempDir(), '--driver', 'process', '--listen', '[::]:0', '--etcd-v2-listen', '']
const kubeconfig = join(configDir, 'kubeconfig')
await using _agent = await startFlotilla(['agent', '--kubeconfig', kubeconfig, ...place], kubeconfig)
const addressOf = async () => (await server.admin.get(Machine, 'six')).status?.agent?.address
assert.is(await until(addressOf, { what: "the agent's address" }), ADDRESS)
assert.is((await flotilla(['exec', 'six', '--', 'echo', 'reached'], server)).stdout, 'reached\n')

await using disk = await smallTmpfs(1)
disk.fill()
const line = ['join', url, '--name', 'full', '--config-dir', join(disk.directory, 'flotilla')]
const refused = await flotilla(line, server)
assert.match(refused.stderr, /the disk is full\. Fix that and run the same command again\n$/)
disk.free()
const again = await flotilla(line, server)
assert.is(again.code, 0, again.stderr)
