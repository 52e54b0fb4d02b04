//! An empty library. The examples are the files in the parent directory.
