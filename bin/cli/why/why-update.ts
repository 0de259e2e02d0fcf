export * from '../../../controllers/diagnosis/explain/update.ts'
