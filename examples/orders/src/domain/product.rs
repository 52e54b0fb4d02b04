//! The stock and the price of a product.

use schemars::JsonSchema;
use vsr_actor::actors::prelude::*;

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Product {
    /// The price of one item.
    pub cents: u32,
    /// All items that were ever delivered.
    pub stocked: u64,
    /// The items that orders have reserved or shipped.
    pub taken: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Stock {
    Add { count: u32, cents: u32 },
    Reserve(u32),
    Release(u32),
}

/// New stock, and the price of each item.
#[derive(Debug, Deserialize, JsonSchema)]
pub struct Delivery {
    pub count: u32,
    pub cents: u32,
}

/// Why a product refuses a reservation.
// The first release replied with these texts, and journals still hold them. A variant is stored as its name.
#[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[non_exhaustive]
pub enum StockError {
    #[serde(rename = "the count must be at least 1")]
    ZeroCount,
    #[serde(rename = "no such product")]
    NoSuchProduct,
    #[serde(rename = "sold out")]
    SoldOut,
}

impl Actor for Product {
    const NAME: &str = "product";
    type Message = Stock;
    /// The price of the items.
    type Reply = Result<u64, StockError>;

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, message: Stock) -> Self::Reply {
        match message {
            Stock::Add { count, cents } => {
                self.stocked += u64::from(count);
                self.cents = cents;
                Ok(self.price_of(count))
            }
            Stock::Reserve(count) => self.reserve(count),
            Stock::Release(count) => {
                self.taken = self.taken.saturating_sub(count.into());
                Ok(self.price_of(count))
            }
        }
    }
}

impl Product {
    fn reserve(&mut self, count: u32) -> Result<u64, StockError> {
        if count == 0 {
            return Err(StockError::ZeroCount);
        }
        // Every key has an actor, so a product exists only from its first delivery on.
        if self.stocked == 0 {
            return Err(StockError::NoSuchProduct);
        }
        if self.taken + u64::from(count) > self.stocked {
            return Err(StockError::SoldOut);
        }

        self.taken += u64::from(count);
        Ok(self.price_of(count))
    }

    fn price_of(&self, count: u32) -> u64 {
        u64::from(count) * u64::from(self.cents)
    }
}
