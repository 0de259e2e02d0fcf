/** Opens one sample of each type of record in the agent's catalog. */
import { type DirectoryTypeName, RECORD_TYPES, type RecordTypeName } from '../../../node-agent/records/catalog.ts'
import { TEXT } from '../../../node-agent/records/formats.ts'
import { openRecord, openRecords, type RecordFile } from '../../../node-agent/records/store.ts'

export const RECORD_TYPE_NAMES = Object.keys(RECORD_TYPES) as RecordTypeName[]
export const SAMPLE_NAME = 'sample'

export function isDirectoryType(type: RecordTypeName): type is DirectoryTypeName {
  return RECORD_TYPES[type].path.includes('*')
}

export function openSample(dataDir: string, type: RecordTypeName): RecordFile<string> {
  return isDirectoryType(type) ? openRecords(dataDir, type, TEXT).file(SAMPLE_NAME) : openRecord(dataDir, type, TEXT)
}
