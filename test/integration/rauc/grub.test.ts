// deadline: 180 s
/** The menu of `flotilla update init` in real GRUB. */
import * as assert from 'uvu/assert'
import { environmentBlock, KERNEL_ARGS_FILE, kernelArgsFile } from '../../../bin/os/host/grub-menu.ts'
import { BOOT_TABLE, bootResult, grubenvOf } from '../../support/boot/boot-table.ts'
import { BOOTABLE_SLOT_FILES, bootGrub, type GrubDisk } from '../../support/boot/grub-vm.ts'
import { suiteOf } from '../../support/requirements.ts'

const test = suiteOf('real GRUB', { needs: ['grub in qemu'] })
const B_ACTIVATED = environmentBlock({ ORDER: 'B A', A_OK: '1', A_TRY: '0', B_OK: '1', B_TRY: '0', PROVEN: 'A' })

async function assertBoots(disk: Partial<GrubDisk>, args: string, tries: string): Promise<string> {
  const { cmdline, grubenv, output } = await bootGrub({ grubenv: B_ACTIVATED, ...disk })
  assert.equal(bootResult(cmdline, grubenv), { args, tries }, output)
  return cmdline
}

for (const { name, variables, expected } of BOOT_TABLE)
  test(`boots ${name}`, async () => {
    await assertBoots({ grubenv: grubenvOf({ variables }) }, expected.args, expected.tries)
  })

test('GRUB finds grubenv when /boot is a directory of an ext4 filesystem', async () => {
  await assertBoots({ isDebianLayout: true }, 'rauc.slot=B flotilla.trial', '0 1')
})

test('GRUB finds the slots on its own disk', async () => {
  await assertBoots({ isSecondDisk: true }, 'rauc.slot=B flotilla.trial', '0 1')
})

test('GRUB does not start a trial boot if it cannot count the attempts', async () => {
  await assertBoots({ isReadOnly: true }, 'rauc.slot=A flotilla.grubenv=unwritable', '0 0')
})

test('GRUB passes the kernel arguments of the release', async () => {
  const b = { ...BOOTABLE_SLOT_FILES, [KERNEL_ARGS_FILE]: kernelArgsFile(['console=ttyS0,115200', 'quiet']) }
  const cmdline = await assertBoots({ b }, 'rauc.slot=B flotilla.trial', '0 1')
  assert.match(cmdline, ' console=ttyS0,115200 quiet root=PARTLABEL=system-b ro panic=10 ')
})

const UNBOOTABLE = {
  'no kernel': { [KERNEL_ARGS_FILE]: kernelArgsFile(['quiet']) },
  'a corrupt kernel': { ...BOOTABLE_SLOT_FILES, vmlinuz: 'corrupt' },
  'no initrd': { vmlinuz: BOOTABLE_SLOT_FILES.vmlinuz ?? '' },
}
for (const [fault, b] of Object.entries(UNBOOTABLE))
  test(`boots the old slot, with its own arguments, if the new one has ${fault}`, async () => {
    assert.not.match(await assertBoots({ b }, 'rauc.slot=A', '0 1'), 'quiet')
  })

test.run()
