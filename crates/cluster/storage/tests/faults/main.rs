//! Tests with failing system calls and full disks. They start other programs, which hold the locks
//! of open files for a moment; the tests in `files` would then fail to open these again.

mod durability;
mod full_disk;
mod small_disk;
