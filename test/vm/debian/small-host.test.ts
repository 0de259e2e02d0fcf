/**
 * The fast memory, task and I/O rows of test/faults/small-hosts on cgroup v2, with a kernel that really has 2 GiB. The
 * guest is the server and the only machine. It is emulated, so times are measured on its own clock.
 */
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { LoadMonitor } from '../../faults/small-hosts/monitor.ts'
import {
  isSelected,
  LOAD_PATH,
  LOAD_PROGRAM,
  listRows,
  manifestsOf,
  type Row,
  referenceTo,
} from '../../faults/small-hosts/rows.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { bootDebian, installOn } from '../../support/vm/debian.ts'
import type { Guest } from '../../support/vm/guest.ts'
import { startIsolated, trace, vmTest } from '../../support/vm/host.ts'

const ROWS = listRows().filter(({ title }) => /^(memory|tasks|io)\/.*\/fast$/.test(title) && isSelected(title))
const IMAGE = 'perl:test'
const MAX_GAP_S = 5
const NAMING_S = 60
const OBSERVATION_S = 20
/** The guest reaches the loopback interface of QEMU's network namespace at this address. */
const MONITOR = { host: '10.0.2.2', firstPort: 7000 }
const RELAY = `net.createServer((guest) => stream.pipeline(guest, net.connect(process.argv[1]), guest, () => {}))
  .listen(Number(process.argv[2]), "127.0.0.1", () => console.log("listening"))`

const IMPORT_PERL = `{ dpkg -L perl-base libc6 libcrypt1; ls -d /lib /lib64; } | grep '^/[a-z]' |
  grep -v -e gconv -e ^/usr/share | sort -u | tar -c --no-recursion -T - 2>/dev/null | docker import - ${IMAGE}`
/** Requests the bystander's page twice a second, syncs a file like a database, and records the time of each success. */
const CLIENT = `use IO::Socket::INET;
open my $record, '>>', '/var/requests' or die $!;
while (1) {
  select undef, undef, undef, 0.5;
  my $socket = IO::Socket::INET->new(PeerAddr => '10.96.0.80:80', Timeout => 2) or next;
  print {$socket} "GET / HTTP/1.0\\r\\n\\r\\n";
  grep /^notes-/, <$socket> or next;
  syswrite $record, time . "\\n";
  $record->sync;
}`
const BYSTANDERS = `systemctl show --value -p InvocationID flotilla-server flotilla-controllers flotilla-agent docker web
docker ps -q --filter name=notes`
const READY_SINCE = `get nodes -o jsonpath='{..conditions[?(@.type=="Ready")].lastTransitionTime}'`

/** Appends and syncs like etcd for some seconds, and prints the number of syncs and the longest in seconds. */
const SYNC_PROGRAM = `use IO::Handle;
sub now { open my $uptime, '<', '/proc/uptime'; (split ' ', <$uptime>)[0] }
open my $log, '>', '/var/wal' or die $!;
my ($count, $longest, $end) = (0, 0, now() + $ARGV[0]);
while ((my $start = now()) < $end) {
  syswrite $log, 'x' x 4096;
  $log->sync or die $!;
  my $elapsed = now() - $start;
  $longest = $elapsed if $elapsed > $longest;
  $count++;
}
printf '%d %.2f', $count, $longest;`
const BUFFERED_WRITER = 'while :; do dd if=/dev/zero of=/var/flood bs=1M count=400 conv=notrunc,fsync; done'
const READ_QUEUE = 'cd /sys/block/vda/queue; grep -o "\\[.*]" scheduler; cat nr_requests max_sectors_kb'
const QUEUE_RECORD = '/run/flotilla-disk-queues.json'
const SCHEDULER_RULE = 'ACTION=="add|change", KERNEL=="vd[a-z]", ATTR{queue/scheduler}="none"\n'
/** A rented disk is slower than the test host's cache. */
const DISK_BYTES_PER_S = 100_000_000
/** The emulated guest cannot saturate a faster disk. */
const SLOW_DISK_BYTES_PER_S = 40_000_000
const MIN_PRIORITY_GAIN = 10

const readClock = async (guest: Guest): Promise<number> => Number(await guest.run('date +%s'))

async function describeBystanders(guest: Guest): Promise<string> {
  return `${await guest.run(BYSTANDERS)}\n${await guest.kubectl(READY_SINCE)}`
}

async function longestGapS(guest: Guest, startS: number): Promise<number> {
  const times = (await guest.run(`awk '$1 >= ${startS}' /var/requests; date +%s`)).split('\n').map(Number)
  return Math.max(...times.map((time, index) => time - (times[index - 1] ?? startS)))
}

async function expectNaming(guest: Guest, row: Row): Promise<void> {
  const deadlineS = (await readClock(guest)) + NAMING_S
  const namesOffender = (line: string): boolean => line.includes(row.name) && row.resource.words.test(line)
  for (const command of ['flotilla status', 'flotilla status --since 1h'])
    for (;;) {
      const isLate = (await readClock(guest)) > deadlineS
      const output = await guest.run(`${command} || true`)
      if (output.split('\n').some(namesOffender)) break
      assert.not.ok(isLate, `${command} does not name ${row.name}:\n${output}`)
      await guest.run('sleep 3')
    }
}

async function runRow(guest: Guest, row: Row): Promise<void> {
  using monitor = new LoadMonitor()
  const socket = join(tempDir(), 'monitor')
  await monitor.listenOnPath(socket)
  // The workload of the previous row may restart before it is deleted, and must not be mistaken for this one.
  const port = MONITOR.firstPort + ROWS.indexOf(row)
  await using relay = await startIsolated(`${process.execPath} -e '${RELAY}' ${socket} ${port}`)
  await relay.waitForLine(/^listening$/)
  const manifests = manifestsOf(row, `${MONITOR.host}:${port}`, IMAGE)
  await guest.kubectl('create --validate=false -f -', manifests.map((each) => JSON.stringify(each)).join('\n'))
  const run = await guest.until(`the start of ${row.title}`, () => monitor.runs[0])

  const before = await describeBystanders(guest)
  const startS = await readClock(guest)
  monitor.release()
  const isRestrained = (): boolean => (run.refusedMs ?? run.stoppedMs) !== undefined
  if (row.resource.isFinite) {
    await guest.until('a limit', () => isRestrained() || run.finishedMs !== undefined)
    assert.ok(isRestrained(), `${row.title} got more than its host has`)
  } else await guest.run(`sleep ${OBSERVATION_S}`)
  if (isRestrained()) await expectNaming(guest, row)

  const gapS = await longestGapS(guest, startS)
  trace(`${row.title}: used ${run.used} ${row.resource.unit}; ${monitor.runs.length} runs; longest gap ${gapS} s`)
  assert.is(await describeBystanders(guest), before, `${row.title} disturbed a bystander`)
  assert.ok(gapS <= MAX_GAP_S, `${row.title} blocked the client for ${gapS} s`)
  monitor.withdraw()
  await guest.run(`flotilla delete ${referenceTo(row)}`)
}

/** Returns how often a service of the host syncs while a workload writes as fast as it can. */
async function countContendedSyncs(guest: Guest, title: string): Promise<number> {
  const throttle = (bytesPerS: number) => guest.monitor(`block_set_io_throttle disk ${bytesPerS} 0 0 0 0 0`)
  const sync = (slice: string, seconds: number) =>
    guest.run(`systemd-run --quiet --scope --slice=${slice} perl /var/sync.pl ${seconds}`)
  assert.is(await throttle(SLOW_DISK_BYTES_PER_S), '')
  const alone = await sync('flotilla-units.slice', 3)
  await guest.run(`systemd-run --unit=flood --slice=flotilla-units.slice sh -c '${BUFFERED_WRITER}'; sleep 3`)
  const contended = await sync('system.slice', 10)
  await throttle(DISK_BYTES_PER_S)
  await guest.run('systemctl stop flood; rm /var/flood; sync')
  trace(`${title}: syncs and the longest: a lone workload in 3 s: ${alone}; a contended service in 10 s: ${contended}`)
  return Number.parseInt(contended, 10)
}

async function restartAgent(guest: Guest): Promise<void> {
  const readRenewal = () => guest.kubectl('get lease/web-1 -n flotilla-machines -o jsonpath={.spec.renewTime}')
  await guest.run('systemctl restart flotilla-agent')
  const before = await readRenewal()
  await guest.until('the new agent', async () => (await readRenewal()) !== before)
}

/** The second disk holds the package. */
async function expectChoiceToLast(guest: Guest): Promise<void> {
  const scheduler = '/sys/block/vdb/queue/scheduler'
  assert.match(await guest.run(`cat ${scheduler}`), '[bfq]')
  await guest.run(`echo none >${scheduler}`)
  await restartAgent(guest)
  assert.match(await guest.run(`cat ${scheduler}`), '[none]', 'a change by hand lasts')

  // Without its record, the agent starts as it does after a boot.
  await guest.run(`cat >/etc/udev/rules.d/60-scheduler.rules; mv ${QUEUE_RECORD} /run/saved`, SCHEDULER_RULE)
  await restartAgent(guest)
  assert.match(await guest.run(`cat ${scheduler}`), '[none]', 'a udev rule has precedence')
  await guest.run(`mv /run/saved ${QUEUE_RECORD}`)
}

/** Ends with Flotilla uninstalled, to compare with the kernel's defaults. */
async function expectIoPriority(guest: Guest, defaultQueue: string): Promise<void> {
  await guest.run('cat >/var/sync.pl', SYNC_PROGRAM)
  const withPriority = await countContendedSyncs(guest, 'with priority')
  assert.is(await guest.run('cat /sys/fs/cgroup/flotilla.slice/io.bfq.weight'), 'default 25')

  await expectChoiceToLast(guest)

  await guest.run('flotilla uninstall --force')
  assert.is(await guest.run(READ_QUEUE), defaultQueue)
  const withoutPriority = await countContendedSyncs(guest, 'without priority')
  assert.ok(withPriority > MIN_PRIORITY_GAIN * withoutPriority, `${withPriority} syncs against ${withoutPriority}`)
}

vmTest('on Debian 13, a workload that overloads a small host harms no other', async () => {
  const guest = await bootDebian(`,throttling.bps-total=${DISK_BYTES_PER_S}`)
  const defaultQueue = await guest.run(READ_QUEUE)
  assert.is(await guest.run('stat --file-system --format %T /sys/fs/cgroup'), 'cgroup2fs')
  // As in the lab: leaking the default number of tasks would take too long.
  await guest.run('sysctl kernel.threads-max=4000')
  await installOn(guest)
  await guest.run(IMPORT_PERL)
  await guest.run(`cat >${LOAD_PATH}`, LOAD_PROGRAM)
  await guest.run('cat >/var/client.pl; systemd-run perl /var/client.pl', CLIENT)
  for (const row of ROWS) await runRow(guest, row)
  await expectIoPriority(guest, defaultQueue)
})
