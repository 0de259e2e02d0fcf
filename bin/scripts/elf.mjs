/** Reads and edits the dynamic section of 64-bit little-endian ELF files. ldd works only for this host's architecture. */
import { readFileSync } from 'node:fs'

const MAGIC_64_BIT = '\x7fELF\x02'
const MACHINES = { amd64: 62, arm64: 183 }
/** The offsets of the fields in each structure. */
const FILE_HEADER = { machine: 18, sectionTable: 40, sectionCount: 60 }
const SECTION_HEADER = { type: 4, offset: 24, size: 32, link: 40 }
const ENTRY_VALUE = 8
const SECTION_HEADER_BYTES = 64
const ENTRY_BYTES = 16
const SHT_DYNAMIC = 6
const DT_NULL = 0
const DT_NEEDED = 1
const DT_RPATH = 15
const DT_RUNPATH = 29

const PRIVATE_LIBRARY_PATH = '$ORIGIN/lib'
/** A weak reference in glibc's startup code. Only gprof defines it, so it is equally unresolved under any other name. */
const UNUSED_SYMBOL = '__gmon_start__'

export function isElfFor(elf, arch) {
  return elf.toString('latin1', 0, MAGIC_64_BIT.length) === MAGIC_64_BIT && elf[FILE_HEADER.machine] === MACHINES[arch]
}

/** Returns the entries, and their string table as a view of `elf`. A static executable has neither. */
function readDynamicSection(elf) {
  const word = (offset) => Number(elf.readBigUInt64LE(offset))
  const sections = Array.from({ length: elf.readUInt16LE(FILE_HEADER.sectionCount) }, (_, index) => {
    const header = word(FILE_HEADER.sectionTable) + index * SECTION_HEADER_BYTES
    return {
      type: elf.readUInt32LE(header + SECTION_HEADER.type),
      offset: word(header + SECTION_HEADER.offset),
      size: word(header + SECTION_HEADER.size),
      link: elf.readUInt32LE(header + SECTION_HEADER.link),
    }
  })
  const dynamic = sections.find(({ type }) => type === SHT_DYNAMIC)
  if (dynamic === undefined) return { entries: [], strings: Buffer.alloc(0) }

  const entries = Array.from({ length: dynamic.size / ENTRY_BYTES }, (_, index) => {
    const offset = dynamic.offset + index * ENTRY_BYTES
    return { offset, tag: word(offset), value: word(offset + ENTRY_VALUE) }
  })
  const table = sections[dynamic.link]
  return { entries, strings: elf.subarray(table.offset, table.offset + table.size) }
}

function stringAt(strings, offset) {
  return strings.toString('latin1', offset, strings.indexOf(0, offset))
}

/** The names of the shared libraries that a file needs directly. */
export function neededLibraries(path) {
  const { entries, strings } = readDynamicSection(readFileSync(path))
  return entries.filter(({ tag }) => tag === DT_NEEDED).map(({ value }) => stringAt(strings, value))
}

/**
 * Makes an executable search lib/ beside itself, by editing `elf` in place. Nothing in the file moves: the path takes
 * the place of an unused symbol's name, and its entry is one that the linker left spare. Throws if either is missing.
 */
export function searchPrivateLibraries(elf) {
  const { entries, strings } = readDynamicSection(elf)
  const existing = entries.find(({ tag }) => tag === DT_RPATH || tag === DT_RUNPATH)
  const searched = existing ? stringAt(strings, existing.value).split(':') : []
  if (searched.includes(PRIVATE_LIBRARY_PATH) || searched.includes(`${PRIVATE_LIBRARY_PATH}/`)) return

  // The last entry must remain, to end the list.
  const entry = existing ?? entries.slice(0, -1).find(({ tag }) => tag === DT_NULL)
  const separatorOffset = strings.indexOf(`\0${UNUSED_SYMBOL}\0`)
  if (entry === undefined || separatorOffset < 0)
    throw new Error(
      `the executable has no room for a library path; run "patchelf --set-rpath '${PRIVATE_LIBRARY_PATH}'" on it first`,
    )
  const pathOffset = separatorOffset + 1
  strings.write(`${PRIVATE_LIBRARY_PATH}\0`, pathOffset, 'latin1')
  // Unlike DT_RUNPATH, it also applies to the dependencies of libraries and addons.
  elf.writeBigUInt64LE(BigInt(DT_RPATH), entry.offset)
  elf.writeBigUInt64LE(BigInt(pathOffset), entry.offset + ENTRY_VALUE)
}
