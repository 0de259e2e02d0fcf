import * as assert from 'uvu/assert'
import { bootOn, buildImage, type Hardware } from '../../support/vm/hardware.ts'
import { trace, vmTest } from '../../support/vm/host.ts'

/** Every controller once, and every combination of firmware and serial port at least twice. */
const TABLE: readonly Hardware[] = [
  { disk: 'virtio-scsi', firmware: 'BIOS', hasSerialPort: false },
  { disk: 'virtio-blk', firmware: 'UEFI', hasSerialPort: false },
  { disk: 'IDE', firmware: 'BIOS', hasSerialPort: true },
  { disk: 'AHCI', firmware: 'UEFI', hasSerialPort: true },
  { disk: 'NVMe', firmware: 'UEFI', hasSerialPort: false },
  { disk: 'LSI 53C895A', firmware: 'BIOS', hasSerialPort: false },
  { disk: 'LSI SAS 1068', firmware: 'BIOS', hasSerialPort: true },
  { disk: 'LSI MegaRAID SAS', firmware: 'BIOS', hasSerialPort: true },
  { disk: 'VMware PVSCSI', firmware: 'BIOS', hasSerialPort: false },
  { disk: 'USB', firmware: 'UEFI', hasSerialPort: true },
]

/** GRUB writes at most its environment block, so larger writes come from init, after its first log message. */
const MIN_WRITTEN_BYTES = 100_000

async function expectBoot(image: string, hardware: Hardware): Promise<void> {
  const guest = await bootOn(image, hardware)
  try {
    await guest.until('writes to the data partition', async () => {
      const [, written] = /^disk: .*?wr_bytes=(\d+)/m.exec(await guest.monitor('info blockstats')) ?? []
      return Number(written) > MIN_WRITTEN_BYTES
    })
    if (hardware.hasSerialPort) assert.match(guest.console, 'flotilla-os: starting Flotilla OS 1.0')
  } finally {
    await guest.cutPower()
  }
}

vmTest(
  'the default image boots from each disk controller, by BIOS and UEFI, with or without a serial port',
  async () => {
    const image = await buildImage('default')
    const failures: string[] = []
    for (const hardware of TABLE) {
      trace(JSON.stringify(hardware))
      await expectBoot(image, hardware).catch((error) => failures.push(`${JSON.stringify(hardware)}: ${error.message}`))
    }
    assert.is(failures.join('\n'), '')
  },
)
