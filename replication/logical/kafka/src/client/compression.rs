//! The codecs of record batches. Unlike the library's, decompression stops at a size limit.

use std::io::{self, Read, Write};

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::records::Compression;
use lz4_flex::frame::{BlockSize, FrameEncoder, FrameInfo};

const BATCH_BYTES_MAX: usize = 64 << 20;
/// Java clients write Snappy as this prefix, two version numbers and blocks with lengths. librdkafka writes one block.
const SNAPPY_JAVA_MAGIC: &[u8] = b"\x82SNAPPY\0";

pub(super) fn compress(input: &[u8], output: &mut BytesMut, compression: Compression) -> io::Result<()> {
    let mut output = output.writer();
    match compression {
        Compression::None => output.write_all(input),
        Compression::Gzip => {
            let mut encoder = flate2::write::GzEncoder::new(output, flate2::Compression::fast());
            encoder.write_all(input).and_then(|()| encoder.try_finish())
        }
        Compression::Lz4 => {
            let mut encoder = FrameEncoder::with_frame_info(FrameInfo::new().block_size(BlockSize::Max64KB), output);
            encoder.write_all(input).and_then(|()| Ok(encoder.try_finish()?))
        }
        Compression::Zstd => zstd::stream::copy_encode(input, output, zstd::DEFAULT_COMPRESSION_LEVEL),
        Compression::Snappy => output.write_all(&snap::raw::Encoder::new().compress_vec(input)?),
    }
}

pub(super) fn decompress(input: &Bytes, compression: Compression) -> io::Result<Bytes> {
    let output = match compression {
        Compression::None => return Ok(input.clone()),
        Compression::Gzip => read_limited(flate2::read::MultiGzDecoder::new(&input[..])),
        Compression::Lz4 => read_limited(lz4_flex::frame::FrameDecoder::new(&input[..])),
        Compression::Zstd => read_limited(zstd::Decoder::new(&input[..])?),
        Compression::Snappy => snappy(input),
    };
    output.map(Bytes::from)
}

fn read_limited(decoder: impl Read) -> io::Result<Vec<u8>> {
    let mut output = Vec::new();
    check_size(decoder.take(BATCH_BYTES_MAX as u64 + 1).read_to_end(&mut output)?)?;
    Ok(output)
}

fn snappy(input: &[u8]) -> io::Result<Vec<u8>> {
    let mut output = Vec::new();
    let Some(mut blocks) = input.strip_prefix(SNAPPY_JAVA_MAGIC).and_then(|rest| rest.get(8..)) else {
        return append_snappy_block(input, &mut output).map(|()| output);
    };
    while let Some((length, rest)) = blocks.split_first_chunk::<4>() {
        let (block, rest) =
            rest.split_at_checked(u32::from_be_bytes(*length) as usize).ok_or(io::ErrorKind::UnexpectedEof)?;
        append_snappy_block(block, &mut output)?;
        blocks = rest;
    }
    Ok(output)
}

fn append_snappy_block(block: &[u8], output: &mut Vec<u8>) -> io::Result<()> {
    let start = output.len();
    output.resize(check_size(start + snap::raw::decompress_len(block)?)?, 0);
    snap::raw::Decoder::new().decompress(block, &mut output[start..])?;
    Ok(())
}

fn check_size(bytes: usize) -> io::Result<usize> {
    match bytes <= BATCH_BYTES_MAX {
        true => Ok(bytes),
        false => Err(io::Error::other(format!("it exceeds {} MiB when decompressed", BATCH_BYTES_MAX >> 20))),
    }
}
