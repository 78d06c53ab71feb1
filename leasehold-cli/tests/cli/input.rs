//! Files and variables as people save and type them.
