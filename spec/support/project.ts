export { projectDir, readPackageFile } from '../../scripts/project.ts'
